package retention

import (
	"testing"
	"time"
)

func TestLagKeep(t *testing.T) {
	const snapshot, horizon = 100, 40
	for name, c := range map[string]struct {
		known               []uint64
		unknown, used, want uint64
	}{
		"all current":             {[]uint64{120}, Nobody, 0, snapshot},
		"a little behind":         {[]uint64{70, 60}, Nobody, 0, 60},
		"one is too far behind":   {[]uint64{10, 60}, Nobody, 0, 60},
		"unknown":                 {[]uint64{60}, 0, 0, horizon},
		"unknown, current lately": {nil, 80, 0, 80},
		"half of the budget used": {[]uint64{60}, 0, NodeLagBytes / 2, 60},
		"all of the budget used":  {[]uint64{60}, 0, NodeLagBytes, snapshot},
	} {
		var budget Budget
		budget.Reserve(1, c.used, NodeLagBytes)
		reserve := func(from, limit uint64) bool { return budget.Reserve(2, snapshot-from, limit) }
		if got := (Lag{horizon, c.known, c.unknown}).Keep(snapshot, reserve); got != c.want {
			t.Errorf("%s: compacts to %d, want %d", name, got, c.want)
		}
	}
}

func TestBudgetBoundsManyReplicas(t *testing.T) {
	var budget Budget
	granted := 0
	for replica := range uint64(10_000) {
		if budget.Reserve(replica, 4<<20, NodeLagBytes) {
			granted++
		}
	}
	if granted != 64 || !budget.Reserve(0, 4<<20, NodeLagBytes) {
		t.Errorf("%d replicas have a share, or one cannot renew it", granted)
	}
	if budget.Release(0); !budget.Reserve(9_999, 4<<20, NodeLagBytes) {
		t.Error("a released share is not available")
	}
}

func TestExpiredSubscriberCountsForAWhile(t *testing.T) {
	start := time.Unix(1, 0)
	for name, c := range map[string]struct {
		after         time.Duration
		horizon, want uint64
	}{"soon": {time.Minute, 5, 10}, "too far behind": {time.Minute, 21, Nobody}, "too late": {ExpiredGrace, 5, Nobody}} {
		var r Remote
		r.OnAllCurrent(10, start)
		r.OnExpired(20, start)
		r.OnAllCurrent(30, start)
		if got, _ := r.Unknown(false, c.horizon, start.Add(c.after)); got != c.want {
			t.Errorf("%s: position %d, want %d", name, got, c.want)
		}
	}
}

func TestHorizonCoversFourMiBOfChanges(t *testing.T) {
	const last, header = 10_000_000, 64
	for _, size := range []uint64{16, 64, 100, 200, 4 << 10, 1 << 20} {
		horizon, err := Horizon(last, func(bytes uint64) (uint64, error) { return last - bytes/(size+header), nil })
		if kept := (last - horizon) * size; err != nil || kept < 4<<20 || kept > 8<<20 {
			t.Errorf("%d bytes stay of changes of %d bytes: %v", kept, size, err)
		}
	}
}
