package copycattest_test

import (
	"bytes"
	"context"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/copycattest"
)

// This file has the code of docs/guide/changing-your-program.md. deploy_test.go runs the rows of its tables.

type bankV1 struct{ Balances map[string]int }

type paymentV1 struct {
	Account string
	Amount  int
}

var v1 = copycat.TypedMachine[bankV1, paymentV1, int]{
	Initial: func() bankV1 { return bankV1{Balances: map[string]int{}} },
	Apply: func(b *bankV1, p paymentV1, _ copycat.Commit) int {
		b.Balances[p.Account] += p.Amount
		return b.Balances[p.Account]
	},
}

type bankV2 struct {
	Balances map[string]int
	Notes    map[string]string `json:",omitempty"` // new
}

type paymentV2 struct {
	Account string
	Amount  int
	Note    string `json:",omitzero"` // new
}

var v2 = copycat.TypedMachine[bankV2, paymentV2, int]{
	Initial: func() bankV2 { return bankV2{Balances: map[string]int{}, Notes: map[string]string{}} },
	Apply: func(b *bankV2, p paymentV2, _ copycat.Commit) int {
		if p.Note != "" { // a payment without a note does exactly what it did before
			b.Notes[p.Account] = p.Note
		}
		b.Balances[p.Account] += p.Amount
		return b.Balances[p.Account]
	},
}

func pay(ctx context.Context, bank *copycat.Typed[bankV2, paymentV2, int], p paymentV2, writeNotes bool) error {
	if !writeNotes { // false in the first deploy, true in the second
		p.Note = ""
	}
	_, err := bank.Propose(ctx, p)
	return err
}

func TestAddAFieldInTwoDeploys(t *testing.T) {
	copycattest.Simulate(t, 3, func(t *testing.T, c *copycattest.Simulation) {
		ctx, id := t.Context(), copycat.NamedID("bank")
		for node := range 3 {
			old, err := v1.Subscribe(ctx, c.Node(node), id)
			check(t, err)
			_, err = old.Propose(ctx, paymentV1{"alice", 10})
			check(t, err)
		}
		var bank *copycat.Typed[bankV2, paymentV2, int]
		var err error
		for _, writeNotes := range []bool{false, true} {
			for node := range 3 {
				c.Stop(node)
				bank, err = v2.Subscribe(ctx, c.Start(node), id)
				check(t, err)
				check(t, pay(ctx, bank, paymentV2{"alice", 10, "rent"}, writeNotes))
				expectComplete(t, c.Node(0), c.Node(1), c.Node(2))
			}
		}
		check(t, bank.View(ctx, copycat.Linearizable, func(b bankV2) {
			if b.Balances["alice"] != 90 || b.Notes["alice"] != "rent" {
				t.Errorf("the state is %v", b)
			}
		}))
	}, func(cfg *copycat.Config) { cfg.SnapshotEntries = 5 })
}

func expectComplete(t *testing.T, nodes ...copycat.CopyCat) {
	time.Sleep(5 * time.Second) // virtual: every copy catches up
	for _, cc := range nodes {
		for _, condition := range cc.Status().Conditions {
			if condition.Kind == copycat.ConditionCopyIncomplete {
				t.Error(condition)
			}
		}
	}
}

type paymentV3 struct {
	Account string
	Amount  int
	Rules   int `json:",omitzero"` // 0 in old changes; the second deploy sends 1
}

func applyWithRules(b *bankV1, p paymentV3, _ copycat.Commit) (accepted bool) {
	if p.Rules >= 1 && p.Amount < 0 && b.Balances[p.Account]+p.Amount < 0 {
		return false
	}
	b.Balances[p.Account] += p.Amount
	return true
}

func TestNewBuildOnOldData(t *testing.T) {
	backup := backupOfV1(t) // in your test, read a file that "copycat backup" has written
	copycattest.Simulate(t, 1, func(t *testing.T, c *copycattest.Simulation) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		cc, id := c.Node(0), copycat.NamedID("bank")
		_, err := copycat.RestoreStructure(ctx, cc, bytes.NewReader(backup), id, copycat.RestoreOptions{Structures: []copycat.ID{*id}})
		check(t, err)

		bank, err := v2.Subscribe(ctx, cc, id)
		check(t, err)
		check(t, bank.ReadBarrier(ctx)) // fails if the snapshot does not load, Apply panics, or a value or a change was dropped
		expectComplete(t, cc)           // fails if the copy could produce no snapshot
		balance, err := bank.Propose(ctx, paymentV2{"alice", 10, "rent"})
		if err != nil || balance != 310 {
			t.Errorf("the balance is %d: %v", balance, err)
		}
	})
}

// backupOfV1 returns a backup in which alice has 300.
func backupOfV1(t *testing.T) []byte {
	var backup bytes.Buffer
	deploys(t, func(t *testing.T, c *copycattest.Simulation) {
		compact(t, deploy(t, c, v1), paymentV1{"alice", 10})
		got(copycat.Backup(t.Context(), c.Node(0), &backup, copycat.BackupOptions{}))(t)
	})
	return backup.Bytes()
}
