package planner

// ReplaceSlowLeader adds a leadership transfer to a decision, because the leader's disk hangs or is very slow.
func (v *View) ReplaceSlowLeader(d *Decision) {
	if d.Transfer != 0 {
		return
	}
	v.derive() // Decide does not during a joint change
	if to := v.successor(v.good); to != 0 {
		d.Transfer, d.Why, d.Pending = to, "the leader's disk lags behind the majority", true
	}
}
