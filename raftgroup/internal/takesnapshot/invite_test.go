package takesnapshot

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/grouppb"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
	"github.com/copycat-replication/copycat/raftgroup/internal/hostenv"
	"github.com/copycat-replication/copycat/raftgroup/internal/wire"
)

// interceptedGroup is a scriptedGroup in which a test answers some RPCs itself.
type interceptedGroup struct {
	*scriptedGroup
	holders []id.Node // as gossip knows them
	located []id.Node // as the catalog knows them
	// intercept returns neither an answer nor an error to leave an RPC to the script.
	intercept func(to id.Node, method uint16, request []byte) ([]byte, error)
}

func (g interceptedGroup) Holders(id.Structure) []id.Node { return g.holders }

func (g interceptedGroup) Call(ctx context.Context, to id.Node, method uint16, request []byte) ([]byte, error) {
	if answer, err := g.intercept(to, method, request); answer != nil || err != nil {
		return answer, err
	}
	return g.scriptedGroup.Call(ctx, to, method, request)
}

func (g interceptedGroup) take(ctx context.Context) error {
	g.began = time.Now()
	env := hostenv.New(hostenv.Config{Node: memberNode(0), Network: g, Directory: g, Clock: g})
	defer env.Wait()
	defer env.Stop()
	_, err := Take(ctx, env, Call{
		Structure: id.Structure{99}, Progress: func(string) {}, IsOpening: func() bool { return false },
		Locate: func(context.Context) ([]id.Node, error) { return g.located, nil },
	})
	return err
}

func answerWith(view *grouppb.TakeSnapshotResponse) []byte {
	return grouplog.Marshal(&grouppb.Answer{Body: grouplog.Marshal(view)})
}

func refuseWith(err error) []byte { return grouplog.Marshal(new(wire.AnswerFor(err))) }

// Gossip knows only a node that has lost its replica, and the catalog knows a holder.
func TestCatalogIsAskedForOtherHolders(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := interceptedGroup{scriptedGroup: &scriptedGroup{members: make([]member, 3)}, holders: []id.Node{memberNode(1)}, located: []id.Node{memberNode(2)}}
		g.intercept = func(to id.Node, method uint16, _ []byte) ([]byte, error) {
			if method == wire.MethodTakeSnapshot && to != memberNode(2) {
				return refuseWith(api.ErrUnknownGroup), nil
			}
			return nil, nil
		}
		if err := g.take(t.Context()); err != nil {
			t.Error(err)
		}
	})
}

// producing returns a group whose only subscriber, on the second node, needs some time for the snapshot.
// fails selects the invitations that get no answer.
func producing(members []member, takes time.Duration, fails func(elapsed time.Duration) bool) interceptedGroup {
	g := interceptedGroup{scriptedGroup: &scriptedGroup{members: members}}
	g.intercept = func(to id.Node, method uint16, _ []byte) ([]byte, error) {
		elapsed, producer := time.Since(g.began), memberNode(1)
		switch {
		case method != wire.MethodTakeSnapshot || elapsed >= takes:
			return nil, nil
		case to == producer && fails(elapsed):
			return nil, errors.New("no answer")
		}
		view := g.describe(nil)
		view.Announced, view.Subscribers = nil, []*grouppb.TakeSnapshotResponse_Subscriber{{Session: 1, Node: producer[:]}}
		return answerWith(view), nil
	}
	return g
}

func TestSlowProducerOutlastsAFailedRPC(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const takes = 3 * patience
		failures := 0
		g := producing([]member{{holdsAt: takes}, {holdsAt: takes}}, takes, func(elapsed time.Duration) bool {
			if elapsed < 2*patience || failures > 0 {
				return false
			}
			failures++
			return true
		})
		if err := g.take(t.Context()); err != nil || failures != 1 {
			t.Errorf("got %v after %d failed RPCs", err, failures)
		}
	})
}

func TestContextErrorDoesNotNameAProducerThatHasFinished(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		g := producing([]member{{holdsAt: never}, {holdsAt: time.Second}}, time.Second, func(time.Duration) bool { return false })
		produce := g.intercept
		g.intercept = func(to id.Node, method uint16, request []byte) ([]byte, error) {
			var asked grouppb.TakeSnapshotRequest
			isDescription := method == wire.MethodTakeSnapshot && wire.Decode(request, &asked) == nil && asked.Session == 0
			if isDescription && time.Since(g.began) >= time.Second {
				return refuseWith(fmt.Errorf("%w: %w", wire.ErrRefused, api.ErrBusy)), nil // the quorum is lost
			}
			return produce(to, method, request)
		}
		if err := g.take(ctx); !errors.Is(err, context.DeadlineExceeded) || strings.Contains(err.Error(), memberNode(1).String()) {
			t.Errorf("got %v, want the context's error without the producer", err)
		}
	})
}
