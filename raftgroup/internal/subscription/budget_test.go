package subscription

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/hostenv"
)

// A program may stop reading errors when its commit channel closes.
func TestEndedSubscriptionReturnsItsBudget(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const limit, changes = 8 << 20, 200
		env := hostenv.New(hostenv.Config{MaxPending: limit, Clock: bubbleClock{}})
		wantEmptyPool := func(when string) {
			synctest.Wait()
			if !env.Proposals.Allows(limit-1) || env.Proposals.Allows(limit) {
				t.Errorf("%s: the pool's count is not zero", when)
			}
		}
		s, _ := New(env, quietOwner{}, api.SubscriptionConfig{})
		s.Start()
		change := make([]byte, 256<<10)
		go func() {
			for range changes {
				s.Propose() <- change
			}
		}()
		synctest.Wait()
		s.Dismiss(api.ErrClosed, 0)
		<-s.Commits()
		wantEmptyPool("with unread errors")
		reported := 0
		for range s.Errors() {
			reported++
		}
		if reported != changes+1 {
			t.Errorf("%d errors, want one for each of %d changes and one for the end", reported, changes)
		}
		wantEmptyPool("after the errors were read")
	})
}

// BenchmarkLargeCommits delivers to a fast consumer with the largest and the smallest share of the budget.
func BenchmarkLargeCommits(b *testing.B) {
	for _, subscriptions := range []int64{1, 1000} {
		b.Run(fmt.Sprint(subscriptions), func(b *testing.B) {
			env := hostenv.New(hostenv.Config{MaxUndelivered: 128 << 20})
			env.Subscriptions.Store(subscriptions)
			s, _ := New(env, quietOwner{}, api.SubscriptionConfig{SlowConsumerAfter: time.Hour})
			(&deliverer{delivery: &s.delivery}).applyShare()
			commit, state := make([]byte, 128<<10), make([]byte, 128<<10)
			go func() {
				for p := range s.Commits() {
					copy(state, p)
				}
			}()
			defer close(s.delivery.commits.ch)
			b.SetBytes(int64(len(commit)))
			for b.Loop() {
				s.delivery.commits.sendCommit(commit)
			}
		})
	}
}

type bubbleClock struct{}

func (bubbleClock) Now() time.Time { return time.Now() }
