package appendflow

import (
	"testing"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/copycat-replication/copycat/raftgroup/internal/raftcodec"
)

const members = 3

// shortened returns how many of a probe's two entries are sent.
func shortened(p *Probes, to, after uint64, size int, hasRelay bool) int {
	m := appendTo(to, after, size, size)
	p.Shorten(m, members, func() bool { return hasRelay })
	return len(m.GetEntries())
}

func TestFirstProbe(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		after    uint64
		size     int
		hasRelay bool
		want     int
	}{
		"keeps its entries":                {10, raftcodec.MaxAppendBytes, false, 2},
		"is empty past a relay":            {10, maxDirectProbe, true, 0},
		"is empty with an oversized entry": {10, raftcodec.MaxAppendBytes + 1, false, 0},
		"keeps one at the log's start":     {0, maxDirectProbe, true, 1},
	} {
		if got := shortened(new(Probes), follower, c.after, c.size, c.hasRelay); got != c.want {
			t.Errorf("%s: got %d entries, want %d", name, got, c.want)
		}
	}
}

func TestOnlyARepeatedProbeIsEmpty(t *testing.T) {
	t.Parallel()
	var p Probes
	for i, step := range []struct {
		to, after uint64
		want      int
	}{{follower, 10, 2}, {follower, 10, 0}, {otherFollower, 10, 2}, {follower, 10, 0}, {follower, 7, 2}} {
		if got := shortened(&p, step.to, step.after, maxDirectProbe, false); got != step.want {
			t.Errorf("probe %d: got %d entries, want %d", i, got, step.want)
		}
	}
}

func TestProbeIsForgottenWhenItIsAnswered(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		from, index      uint64
		reject, answered bool
	}{
		"its entries are acknowledged":       {follower, 12, false, true},
		"its empty repetition is accepted":   {follower, 10, false, true},
		"it is rejected":                     {follower, 10, true, true},
		"an earlier append is acknowledged":  {follower, 9, false, false},
		"a later append is rejected":         {follower, 12, true, false},
		"another follower acknowledges them": {otherFollower, 12, false, false},
	} {
		var p Probes
		shortened(&p, follower, 10, maxDirectProbe, false)
		p.OnAnswer(&raftpb.Message{Type: raftpb.MsgAppResp.Enum(), From: &c.from, Index: &c.index, Reject: &c.reject})
		if hasEntries := shortened(&p, follower, 10, maxDirectProbe, false) > 0; hasEntries != c.answered {
			t.Errorf("%s: the next probe has entries: %t", name, hasEntries)
		}
	}
}

func TestProbesForgetFormerMembers(t *testing.T) {
	t.Parallel()
	var p Probes
	for to := range uint64(100) {
		shortened(&p, to, 10, 1, false)
	}
	if len(p.first) > members+1 {
		t.Errorf("%d probes are remembered for %d members", len(p.first), members)
	}
}

func TestIsLargeAddsUpTheEntries(t *testing.T) {
	t.Parallel()
	const half = maxDirectProbe / 2
	if IsLarge(appendTo(follower, 10, half, half)) || !IsLarge(appendTo(follower, 10, half, half, 1)) {
		t.Errorf("the limit is not at %d bytes", maxDirectProbe)
	}
}
