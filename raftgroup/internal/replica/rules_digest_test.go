package replica

import (
	"testing"

	"github.com/copycat-replication/copycat/raftgroup/internal/divergence"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
)

// A promotion and a recovery both end in a record of the kind Rebuilt.
func TestRebuildVoidsTheDigest(t *testing.T) {
	t.Parallel()
	var log digestLog
	st := &grouplog.State{Digests: &divergence.Tally{}}
	vote := divergence.Vote{Session: 1, Index: 5, Commits: 2}
	counted := st.Digests.Add(vote, func(uint64) bool { return true })
	if !log.follow(&grouplog.Outcome{Kind: grouplog.KindDigest, Index: 6, OK: counted, Vote: &vote}, st) || log.Newest() == nil {
		t.Fatal("a vote commits no digest")
	}
	if !log.follow(&grouplog.Outcome{Kind: grouplog.KindRebuilt, Index: 7, OK: true}, st) || log.Newest() != nil {
		t.Errorf("after a rebuild, the digest is %v", log.Newest())
	}
}
