//go:build system

package standby_test

import (
	"net/http"
	"net/http/httptest"
	"slices"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/admin"
	"github.com/copycat-replication/copycat/structures/kv"
)

func (s sites) isReady(node int) bool {
	answer := httptest.NewRecorder()
	admin.Handler(s.Node(node)).ServeHTTP(answer, httptest.NewRequest(http.MethodGet, "/readyz", nil))
	return answer.Code == http.StatusOK
}

func TestReplacementIsReadyOnceItHasTakenOver(t *testing.T) {
	oneSite(t, 3, func(t *testing.T, s sites) {
		m := s.open(2, "m")
		s.put(m, "k", 1)
		for node := range 2 {
			s.Wipe(node)
			s.ok(s.Start(node))
			s.open(node, "m") // makes it a learner
			s.restart(node)
			time.Sleep(5 * time.Second)
			if s.isReady(node) {
				t.Fatalf("node %d is ready before it votes", node)
			}
			s.eventually("the replacement is ready", 5*time.Minute, func() bool { return s.isReady(node) })
		}
		s.put(m, "k", 2)

		s.Crash(0)
		s.restart(1)
		s.eventually("a node that has been ready once does not wait again", 10*time.Second, func() bool { return s.isReady(1) })
	})
}

func TestNothingElseDelaysReadiness(t *testing.T) {
	oneSite(t, 3, func(t *testing.T, s sites) {
		s.open(2, "lost with its node", kv.WithPlacement(copycat.WithVoters(1)))
		s.open(0, "m")
		s.settle()
		for _, nonVoting := range []bool{false, true} {
			added := s.Add(func(_ int, cfg *copycat.Config) { cfg.DataCenter, cfg.NonVoting = "a", nonVoting })
			s.ok(s.Start(added))
			s.eventually("an added node is ready", time.Second, func() bool { return s.isReady(added) })
		}
		holder := slices.IndexFunc([]int{0, 1, 2, 3}, func(i int) bool {
			st, _ := s.Node(i).DataStructureStatus(copycat.NamedID("lost with its node"))
			return st.Role == "leader"
		})
		s.Wipe(holder)
		s.ok(s.Start(holder))
		s.eventually("the replacement is ready", 5*time.Minute, func() bool { return s.isReady(holder) })
	})
}
