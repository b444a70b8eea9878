package sim

// BalanceMoves counts what balancing has moved.
type BalanceMoves struct{ Leaders, Voters uint64 }

// add counts the moves of a node's current process.
func (m *BalanceMoves) add(n *node) {
	leaders, voters := n.host.BalanceMoves()
	m.Leaders, m.Voters = m.Leaders+leaders, m.Voters+voters
}

// balanceMoves sums over all processes, ended or running.
func (s *Sim) balanceMoves() BalanceMoves {
	sum := s.balanced
	for _, n := range s.nodes {
		if n.up {
			sum.add(n)
		}
	}
	return sum
}
