package copycat

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/copycat-replication/copycat/internal/ability"
)

type amount struct{ Cents int }

var summingAmounts = TypedMachine[amount, amount, int]{Apply: func(sum *amount, add amount, _ Commit) int {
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

func TestTypedLossesOfAChangeAndAState(t *testing.T) {
	for _, c := range []struct {
		data           string
		dropped, wrong bool
	}{
		{`{"Cents":1}`, false, false},
		{`{"New":null}`, false, false},
		{`{"New":false}`, true, false},
		{`{"New":{}}`, true, false},
		{`{"Old":0,"New":true}`, true, true},
	} {
		for _, discard := range []bool{false, true} {
			spec := summingAmounts
			spec.DiscardUnknown = discard
			m := spec.newCopy()
			expect := func(after string, dropped, wrong bool) {
				_, err := m.Capture()
				if (m.Dropped() != nil) != dropped || (err != nil) != dropped || (m.CheckComplete() != nil) != wrong {
					t.Errorf("after %s of %s (discard: %t): %v, %v, %v", after, c.data, discard, m.Dropped(), err, m.CheckComplete())
				}
			}
			restore := func(state string) {
				if err := m.Restore(strings.NewReader(ability.TypedHeader + state)); err != nil {
					t.Fatal(err)
				}
			}
			m.Apply(1, [][]byte{[]byte(c.data), []byte(`{}`)})
			expect("a change", c.dropped && !discard, c.wrong && !discard)
			m.Apply(3, [][]byte{[]byte(`{"Later":1}`)})
			expect("a later value", !discard, !discard)
			restore(c.data)
			expect("a snapshot", c.dropped && !discard, c.wrong && !discard)
			restore(`{}`)
			expect("a known snapshot", false, false)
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
			expectErrorText(t, err, named, ErrCopyIncomplete, ErrNeverCommitted)
			c.expect(typed.Send(c.ctx(), amount{100}), nil)
			time.Sleep(time.Second)

			expectErrorText(t, typed.ReadBarrier(c.ctx()), named, ErrCopyIncomplete)
			_, err = typed.ReadTime(c.ctx())
			expectErrorText(t, err, named, ErrCopyIncomplete)
			for _, level := range []ReadLevel{Linearizable, BoundedStaleness(time.Minute), AtLeast(typed.Position())} {
				expectErrorText(t, typed.Read(c.ctx(), level), named, ErrCopyIncomplete)
				expectErrorText(t, typed.View(c.ctx(), level, func(amount) { t.Error("View has read") }), named, ErrCopyIncomplete)
			}
			var local amount
			if c.expect(typed.View(c.ctx(), LocalRead, func(sum amount) { local = sum }), nil); local.Cents != 100 {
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
		slow.Apply = func(sum *amount, add amount, c Commit) int { <-release; return summingAmounts.Apply(sum, add, c) }
		typed, err := slow.Subscribe(c.ctx(), c.node(0), &c.id)
		c.expect(err, nil)
		c.expect(typed.Send(c.ctx(), amount{}), nil)
		c.expect(typed.Subscription.Send(c.ctx(), []byte(`{"Fee":1}`)), nil)
		time.AfterFunc(time.Millisecond, func() { close(release) })
		_, err = typed.Propose(c.ctx(), amount{1})
		expectErrorText(t, err, `"Fee"`, ErrCopyIncomplete, ErrNoResult)
		var local amount
		if c.expect(typed.View(c.ctx(), LocalRead, func(sum amount) { local = sum }), nil); local.Cents != 1 {
			t.Errorf("the change was not applied: the sum is %d", local.Cents)
		}
	})
}
