package copycattest_test

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/copycattest"
	"github.com/copycat-replication/copycat/internal/testing/long"
	rig "github.com/copycat-replication/copycat/internal/testing/modelrig"
)

// These tests roll out the deploys of docs/guide/changing-your-program.md while the default digest compares the copies.

// version subscribes a build of the program. The returned function sends its changes.
type version func(*testing.T, copycat.CopyCat) (*copycat.Subscription, func())

func versionOf[S, C, R any](m copycat.TypedMachine[S, C, R], changes ...C) version {
	return func(t *testing.T, cc copycat.CopyCat) (*copycat.Subscription, func()) {
		sub := got(m.Subscribe(t.Context(), cc, copycat.NamedID("bank")))(t)
		return sub.Subscription, func() {
			for _, change := range changes {
				check(t, sub.Send(t.Context(), change))
			}
		}
	}
}

// rollOut replaces the subscribers one by one with each version. In the middle of each deploy, an old process restarts.
// After every step, all of them write, and a snapshot is taken.
func rollOut(t *testing.T, subscribers int, versions []version) (diverged bool, lastSnapshot error) {
	copycattest.Simulate(t, 3, func(t *testing.T, c *copycattest.Simulation) {
		subs, writers := make([]*copycat.Subscription, subscribers), make([]func(), subscribers)
		for node := range subscribers {
			subs[node], writers[node] = versions[0](t, c.Node(node))
		}
		restart := func(node int, v version) {
			check(t, subs[node].Unsubscribe(t.Context()))
			subs[node], writers[node] = v(t, c.Node(node))
			for _, write := range writers {
				write()
			}
			time.Sleep(time.Second)
			ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
			defer cancel()
			lastSnapshot = copycat.TakeSnapshot(ctx, c.Node(node), copycat.NamedID("bank"))
			time.Sleep(time.Second)
			for node := range subscribers {
				diverged = diverged || slices.ContainsFunc(c.Node(node).Status().Conditions, func(c copycat.Condition) bool {
					return c.Kind == copycat.ConditionDiverged
				})
			}
		}
		restart(0, versions[0])
		for i, v := range versions[1:] {
			for node := 0; node < subscribers && !diverged; node++ {
				if restart(node, v); node == 0 {
					restart(1, versions[i])
				}
			}
		}
	})
	return diverged, lastSnapshot
}

// adding returns a version that adds each payment to the balances, and then does more.
func adding[S, C any](payment func(C) paymentV1, balances func(*S) *map[string]int, more func(*S, C)) copycat.TypedMachine[S, C, int] {
	return copycat.TypedMachine[S, C, int]{
		Initial: func() (s S) { *balances(&s) = map[string]int{}; return s },
		Apply: func(s *S, change C, _ copycat.Commit) int {
			p := payment(change)
			if (*balances(s))[p.Account] += p.Amount; more != nil {
				more(s, change)
			}
			return 0
		},
	}
}

type (
	countingBank struct {
		Balances map[string]int
		Payments int `json:",omitzero"`
	}
	countedPayment struct {
		paymentV1
		Counted bool `json:",omitzero"`
	}
)

func counting(always bool) copycat.TypedMachine[countingBank, countedPayment, int] {
	return adding(func(p countedPayment) paymentV1 { return p.paymentV1 }, func(b *countingBank) *map[string]int { return &b.Balances },
		func(b *countingBank, p countedPayment) {
			if always || p.Counted {
				b.Payments++
			}
		})
}

func safeDeploys() map[string][]version {
	type renamed struct {
		Accounts map[string]int `json:"Balances"`
	}
	type indexed struct {
		Balances map[string]int
		Seen     map[string]bool `json:"-"`
	}
	type untagged struct {
		Balances map[string]int
		Limit    int
		Since    time.Time
	}
	pay, noted, same := paymentV1{"alice", 10}, paymentV2{"alice", 10, "rent"}, func(p paymentV1) paymentV1 { return p }
	first, unnoted := versionOf(v1, pay), paymentV2{Account: "alice", Amount: 10}
	withCodec := func(writesJSON bool) version {
		m := v1
		m.StateCodec, m.ChangeCodec = gobCodec[bankV1]{true, writesJSON}, gobCodec[paymentV1]{true, writesJSON}
		return versionOf(m, pay)
	}
	withDigest := func(digest func(*bankV1) []byte) version {
		m := v1
		m.Digest = digest
		return versionOf(m, pay)
	}
	ruled := copycat.TypedMachine[bankV1, paymentV3, bool]{Initial: v1.Initial, Apply: applyWithRules}
	edited, unused, removed := v1, v2, v1
	edited.Initial = func() bankV1 { return bankV1{map[string]int{"bank": 100}} }
	unused.DiscardUnknown, removed.DiscardUnknown = true, true
	return map[string][]version{
		"add a field":                {first, versionOf(v2, unnoted), versionOf(v2, noted)},
		"roll back the first deploy": {first, versionOf(v2, unnoted), first},
		"add a field in one deploy":  {first, versionOf(v2, noted)},
		"add fields without tags":    {first, versionOf(adding(same, func(b *untagged) *map[string]int { return &b.Balances }, nil), pay)},
		"rename a field":             {first, versionOf(adding(same, func(b *renamed) *map[string]int { return &b.Accounts }, nil), pay)},
		"remove a field":             {versionOf(v2, noted), versionOf(unused, unnoted), versionOf(removed, pay), first},
		"add a kind of change":       {first, versionOf(counting(false), countedPayment{pay, false}), versionOf(counting(false), countedPayment{pay, true})},
		"use another codec":          {first, withCodec(true), withCodec(false)},
		"change the rules":           {first, versionOf(ruled, paymentV3{"bob", -1, 0}), versionOf(ruled, paymentV3{"bob", -1, 1})},
		"edit Initial":               {first, versionOf(edited, pay)},
		"set a Digest":               {first, withDigest(func(*bankV1) []byte { return nil }), withDigest(jsonDigest[bankV1])},
		"add an index": {first, versionOf(adding(same, func(b *indexed) *map[string]int { return &b.Balances },
			func(b *indexed, p paymentV1) { b.Seen = map[string]bool{p.Account: true} }), pay)},
		"change a field's type": retyping(),
	}
}

// retyping adds a field of the new type, moves the data with a new kind of change, and removes the old field.
func retyping() []version {
	type (
		before struct{ Total int }
		during struct {
			Total int    `json:",omitzero"`
			Text  string `json:",omitzero"`
		}
		after struct {
			Text string `json:",omitzero"`
		}
		change struct {
			Move bool `json:",omitzero"`
		}
	)
	older := copycat.TypedMachine[before, struct{}, int]{Apply: func(s *before, _ struct{}, _ copycat.Commit) int { s.Total = 7; return 0 }}
	moving := copycat.TypedMachine[during, change, int]{Apply: func(s *during, c change, _ copycat.Commit) int {
		if s.Total = 7; c.Move {
			s.Text = fmt.Sprint(s.Total)
		}
		return 0
	}}
	unused, removed := moving, withTypes[after, change]()
	unused.DiscardUnknown, removed.DiscardUnknown = true, true
	return []version{
		versionOf(older, struct{}{}), versionOf(moving, change{}), versionOf(moving, change{true}),
		versionOf(unused, change{}), versionOf(removed, change{}), versionOf(withTypes[after, change](), change{}),
	}
}

func TestSafeDeploysRaiseNoDivergence(t *testing.T) {
	long.Medium(t)
	for name, versions := range safeDeploys() {
		for _, subscribers := range []int{2, 3} {
			t.Run(fmt.Sprint(name, "/", subscribers), func(t *testing.T) {
				if diverged, err := rollOut(t, subscribers, versions); diverged || err != nil {
					t.Errorf("diverged: %t; the last snapshot: %v", diverged, err)
				}
			})
		}
	}
}

func TestDerivedFieldIsReportedAsDivergence(t *testing.T) {
	long.Medium(t)
	pay := paymentV1{"alice", 10}
	for _, subscribers := range []int{2, 3} {
		diverged, _ := rollOut(t, subscribers, []version{versionOf(v1, pay), versionOf(counting(true), countedPayment{paymentV1: pay})})
		rig.Equal(t, diverged, true)
	}
}
