package publicapi

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
)

type amount struct{ Cents int }

var summingAmounts = copycat.TypedMachine[amount, amount, int]{Apply: func(sum *amount, add amount, _ copycat.Commit) int {
	sum.Cents += add.Cents
	return sum.Cents
}}

func expectErrorText(t *testing.T, err error, text string, causes ...error) {
	t.Helper()
	for _, cause := range causes {
		if !errors.Is(err, cause) || !strings.Contains(err.Error(), text) {
			t.Errorf("the error is %v; want %v with %s", err, cause, text)
		}
	}
}

func TestIncompleteCopyGivesNoAnswer(t *testing.T) {
	for change, named := range map[string]string{`{"Fee":1}`: `change 1 has the field "Fee"`, `garbage`: "change 1 was skipped"} {
		inVirtualCluster(t, 100, func(t *testing.T, c virtualCluster) {
			typed, err := summingAmounts.Subscribe(c.ctx(), c.node(0), &c.id)
			c.expect(err, nil)
			c.expect(typed.ReadBarrier(c.ctx()), nil)
			c.expect(typed.Subscription.Send(c.ctx(), []byte(change)), nil)
			time.Sleep(time.Second)
			_, err = typed.Propose(c.ctx(), amount{10})
			expectErrorText(t, err, named, copycat.ErrCopyIncomplete, copycat.ErrNeverCommitted)
			c.expect(typed.Send(c.ctx(), amount{100}), nil)
			time.Sleep(time.Second)

			expectErrorText(t, typed.ReadBarrier(c.ctx()), named, copycat.ErrCopyIncomplete)
			_, err = typed.ReadTime(c.ctx())
			expectErrorText(t, err, named, copycat.ErrCopyIncomplete)
			for _, level := range []copycat.ReadLevel{copycat.Linearizable, copycat.BoundedStaleness(time.Minute), copycat.AtLeast(typed.Position())} {
				expectErrorText(t, typed.Read(c.ctx(), level), named, copycat.ErrCopyIncomplete)
				expectErrorText(t, typed.View(c.ctx(), level, func(amount) { t.Error("View has read") }), named, copycat.ErrCopyIncomplete)
			}
			var local amount
			if c.expect(typed.View(c.ctx(), copycat.LocalRead, func(sum amount) { local = sum }), nil); local.Cents != 100 {
				t.Errorf("a local read shows %d", local.Cents)
			}
		})
	}
}

// The copy meets the unknown field only after Propose has sent its change.
func TestProposeSaysThatItsChangeIsCommitted(t *testing.T) {
	inVirtualCluster(t, 100, func(t *testing.T, c virtualCluster) {
		release := make(chan struct{})
		slow := summingAmounts
		slow.Apply = func(sum *amount, add amount, c copycat.Commit) int {
			<-release
			return summingAmounts.Apply(sum, add, c)
		}
		typed, err := slow.Subscribe(c.ctx(), c.node(0), &c.id)
		c.expect(err, nil)
		c.expect(typed.Send(c.ctx(), amount{}), nil)
		c.expect(typed.Subscription.Send(c.ctx(), []byte(`{"Fee":1}`)), nil)
		time.AfterFunc(time.Millisecond, func() { close(release) })
		_, err = typed.Propose(c.ctx(), amount{1})
		expectErrorText(t, err, `"Fee"`, copycat.ErrCopyIncomplete, copycat.ErrNoResult)
		var local amount
		if c.expect(typed.View(c.ctx(), copycat.LocalRead, func(sum amount) { local = sum }), nil); local.Cents != 1 {
			t.Errorf("the change was not applied: the sum is %d", local.Cents)
		}
	})
}
