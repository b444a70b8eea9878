package publicapi

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/internal/testing/virtual"
	"github.com/copycat-replication/copycat/structures/kv"
)

type account struct {
	Balance int
	Stamps  []int64
}

type (
	bankVersion = copycat.TypedMachine[account, int, bool]
	bankCopy    = copycat.Typed[account, int, bool]
)

var (
	lenientBank = bankVersion{Apply: func(a *account, amount int, _ copycat.Commit) bool {
		a.Balance += amount
		return true
	}}
	strictBank = bankVersion{Apply: func(a *account, amount int, c copycat.Commit) bool {
		return a.Balance+amount >= 0 && lenientBank.Apply(a, amount, c)
	}}
	stampingBank = bankVersion{Apply: func(a *account, amount int, c copycat.Commit) bool {
		a.Stamps = append(a.Stamps, time.Now().UnixNano())
		return lenientBank.Apply(a, amount, c)
	}}
	bankID = copycat.NamedID("bank")
)

func withDigest(v bankVersion, digest func(*account) []byte) bankVersion {
	v.Digest = digest
	return v
}

// banks is a cluster with the default settings.
type banks struct {
	*virtual.Cluster
	t *testing.T
}

func runBanks(t *testing.T, nodes int, test func(banks)) {
	t.Parallel()
	virtual.Run(t, virtual.Options{Nodes: nodes}, func(t *testing.T, c *virtual.Cluster) { test(banks{c, t}) })
}

func (b banks) ctx() context.Context {
	ctx, cancel := context.WithTimeout(b.t.Context(), time.Minute)
	b.t.Cleanup(cancel)
	return ctx
}

func (b banks) must(err error) {
	b.t.Helper()
	if err != nil {
		b.t.Fatal(err)
	}
}

func (b banks) open(node int, v bankVersion, opts ...copycat.SubscribeOption) *bankCopy {
	b.t.Helper()
	bank, err := v.Subscribe(b.ctx(), b.Node(node), bankID, opts...)
	b.must(err)
	return bank
}

func (b banks) pay(bank *bankCopy, amounts ...int) {
	b.t.Helper()
	for _, amount := range amounts {
		_, err := bank.Propose(b.ctx(), amount)
		b.must(err)
	}
}

// deploy restarts a node with a version of the program.
func (b banks) deploy(node int, v bankVersion, opts ...copycat.SubscribeOption) *bankCopy {
	b.t.Helper()
	b.Stop(node)
	time.Sleep(time.Second)
	b.must(b.Start(node))
	return b.open(node, v, opts...)
}

func (b banks) expectBalance(bank *bankCopy, want int) {
	b.t.Helper()
	b.must(bank.View(b.ctx(), copycat.Linearizable, func(a account) {
		if a.Balance != want {
			b.t.Errorf("the balance is %d, want %d", a.Balance, want)
		}
	}))
}

func (b banks) expectStopped(bank *bankCopy) {
	b.t.Helper()
	err := bank.View(b.ctx(), copycat.Linearizable, func(a account) { b.t.Errorf("a read shows %+v", a) })
	namesWaysOut := err != nil && strings.Contains(err.Error(), "TakeSnapshot") && strings.Contains(err.Error(), "WithAcceptReplay")
	if !errors.Is(err, copycat.ErrDiverged) || !namesWaysOut {
		b.t.Fatalf("a read returns %v", err)
	}
}

func (b banks) diverged(node int) bool {
	return slices.ContainsFunc(b.Node(node).Status().Conditions, func(c copycat.Condition) bool { return c.Kind == copycat.ConditionDiverged })
}

func (b banks) entries(s *copycat.ID) uint64 {
	st, _ := b.Node(0).DataStructureStatus(s)
	return st.Applied
}

func TestReplayReachesWhatWasAcknowledgedOrStops(t *testing.T) {
	t.Parallel()
	ring, err := copycat.NewKeyring(1, []byte("0123456789abcdef0123456789abcdef"))
	if err != nil {
		t.Fatal(err)
	}
	for name, c := range map[string]struct {
		end  func(banks, *bankCopy)
		opts []copycat.SubscribeOption
	}{
		"Shutdown":    {end: func(b banks, _ *bankCopy) { b.Stop(0) }},
		"encrypted":   {end: func(b banks, _ *bankCopy) { b.Stop(0) }, opts: []copycat.SubscribeOption{copycat.WithKeyring(ring)}},
		"Unsubscribe": {end: func(b banks, bank *bankCopy) { b.must(bank.Unsubscribe(b.ctx())); b.Crash(0) }},
		"a crash":     {end: func(b banks, _ *bankCopy) { time.Sleep(62 * time.Second); b.Crash(0) }},
	} {
		t.Run(name, func(t *testing.T) {
			runBanks(t, 1, func(b banks) {
				bank := b.open(0, lenientBank, c.opts...)
				b.pay(bank, 100, -150)
				c.end(b, bank)
				b.expectStopped(b.deploy(0, strictBank, c.opts...))
				b.expectBalance(b.deploy(0, lenientBank, c.opts...), -50)
				b.must(copycat.TakeSnapshot(b.ctx(), b.Node(0), bankID))
				b.expectBalance(b.deploy(0, strictBank, c.opts...), -50)
			})
		})
	}
}

func TestAcceptedReplayBecomesTheDigest(t *testing.T) {
	runBanks(t, 1, func(b banks) {
		b.pay(b.open(0, lenientBank), 100, -150)
		b.expectBalance(b.deploy(0, strictBank, copycat.WithAcceptReplay()), 100)
		b.expectBalance(b.deploy(0, strictBank), 100)
		b.expectStopped(b.deploy(0, lenientBank))
	})
}

func TestApplyThatStoresTheClockCanBeAccepted(t *testing.T) {
	runBanks(t, 1, func(b banks) {
		b.pay(b.open(0, stampingBank), 100)
		b.expectStopped(b.deploy(0, stampingBank))
		b.expectBalance(b.deploy(0, stampingBank, copycat.WithAcceptReplay()), 100)
		b.must(copycat.TakeSnapshot(b.ctx(), b.Node(0), bankID))
		b.expectBalance(b.deploy(0, stampingBank), 100)
	})
}

func TestRollingDeployStopsAtItsFirstNode(t *testing.T) {
	runBanks(t, 3, func(b banks) {
		copies := []*bankCopy{b.open(0, lenientBank), b.open(1, lenientBank), b.open(2, lenientBank)}
		b.pay(copies[0], 100, -150)
		b.expectStopped(b.deploy(0, strictBank))
		b.pay(copies[1], 1)
		b.expectBalance(copies[2], -49)
		b.expectBalance(b.deploy(0, lenientBank), -49)
	})
}

func TestRollingDeployCanBeAccepted(t *testing.T) {
	long.Medium(t)
	runBanks(t, 3, func(b banks) {
		copies := []*bankCopy{b.open(0, lenientBank), b.open(1, lenientBank), b.open(2, lenientBank)}
		b.pay(copies[0], 100, -150)
		for _, opts := range [][]copycat.SubscribeOption{{copycat.WithAcceptReplay()}, nil} {
			for node := range copies {
				b.expectBalance(b.deploy(node, strictBank, opts...), 100)
				time.Sleep(10 * time.Second)
			}
		}
		if b.diverged(0) {
			t.Error("equal copies are reported as diverged")
		}
	})
}

func TestOneWrongCopyIsReportedAndStopsNoNewOne(t *testing.T) {
	long.Medium(t)
	t.Parallel()
	for _, right := range []int{1, 2} {
		t.Run(fmt.Sprint(right, " right"), func(t *testing.T) {
			runBanks(t, 4, func(b banks) {
				wrong := b.open(0, strictBank)
				for node := range right {
					b.expectBalance(b.open(node+1, lenientBank), 0)
				}
				b.pay(wrong, 100, -150)
				time.Sleep(2 * time.Minute)
				if b.expectBalance(wrong, 100); !b.diverged(0) {
					t.Error("the copy that differs is not reported")
				}
				b.pay(wrong, 1)
				b.Stop(0)
				b.expectBalance(b.open(3, lenientBank), -49)
			})
		})
	}
}

// The wrong copy's vote is in the log before the others', which are slow.
func TestNewCopyWaitsForTheOtherVotes(t *testing.T) {
	runBanks(t, 4, func(b banks) {
		slow := withDigest(lenientBank, func(a *account) []byte { time.Sleep(2 * time.Second); return fmt.Append(nil, a.Balance) })
		quick := func(a *account) []byte { return fmt.Append(nil, a.Balance) }
		wrong := b.open(0, withDigest(strictBank, quick))
		b.expectBalance(b.open(1, slow), 0)
		b.pay(wrong, 100, -150)
		b.must(wrong.Unsubscribe(b.ctx()))
		b.expectBalance(b.open(3, withDigest(lenientBank, quick)), -50)
	})
}

func TestVersionWithoutADigestVoidsTheEarlierOnes(t *testing.T) {
	t.Parallel()
	none := withDigest(lenientBank, func(*account) []byte { return nil })
	other := withDigest(lenientBank, func(a *account) []byte { return fmt.Append(nil, a.Balance) })
	t.Run("in turn", func(t *testing.T) {
		runBanks(t, 1, func(b banks) {
			b.pay(b.open(0, lenientBank), 100)
			b.expectStopped(b.deploy(0, other))
			b.expectBalance(b.deploy(0, none), 100)
			b.expectBalance(b.deploy(0, other), 100)
		})
	})
	t.Run("the old version stops last", func(t *testing.T) {
		runBanks(t, 3, func(b banks) {
			old := b.open(0, lenientBank)
			b.pay(old, 100)
			b.expectBalance(b.open(1, none), 100)
			b.pay(old, 1)
			b.Stop(0)
			time.Sleep(time.Second)
			b.expectBalance(b.open(2, other), 101)
		})
	})
}

func TestRoundsFollowChangesAndTheirCost(t *testing.T) {
	long.Only(t)
	t.Parallel()
	const copies, minutes = 3, 20
	for name, c := range map[string]struct {
		cost        time.Duration
		writes      bool
		least, most int64 // digests of each copy
	}{
		"idle":          {},
		"busy":          {writes: true, least: minutes * 3 / 4, most: minutes},
		"a large state": {writes: true, cost: 3 * time.Second, least: 3, most: 4},
	} {
		t.Run(name, func(t *testing.T) {
			runBanks(t, copies, func(b banks) {
				var calls atomic.Int64
				counted := withDigest(lenientBank, func(a *account) []byte {
					calls.Add(1)
					time.Sleep(c.cost)
					return fmt.Append(nil, a.Balance)
				})
				bank := b.open(0, counted)
				b.open(1, counted)
				b.open(2, counted)
				b.pay(bank, 1)
				time.Sleep(10 * time.Minute)
				before, entries := calls.Swap(0), b.entries(bankID)
				for end := time.Now().Add(minutes * time.Minute); time.Now().Before(end); time.Sleep(20 * time.Second) {
					if c.writes {
						b.pay(bank, 1)
					}
				}
				if each := calls.Load() / copies; before != copies || each < c.least || each > c.most || !c.writes && b.entries(bankID) != entries {
					t.Errorf("%d digests for one change, then %d for each copy, and %d entries", before, each, b.entries(bankID)-entries)
				}
			})
		})
	}
}

func TestCopiesThatComeAndGoTakeLittleOfALargeCopysTime(t *testing.T) {
	long.Medium(t)
	runBanks(t, 1, func(b banks) {
		const cost = time.Second
		var calls atomic.Int64
		digest := func(a *account) []byte { return fmt.Append(nil, a.Balance) }
		large := b.open(0, withDigest(lenientBank, func(a *account) []byte { calls.Add(1); time.Sleep(cost); return digest(a) }))
		b.expectBalance(large, 0)
		began := time.Now()
		for range 50 {
			job := b.open(0, withDigest(lenientBank, digest))
			b.pay(job, 1)
			b.must(job.Unsubscribe(b.ctx()))
			time.Sleep(10 * time.Second)
		}
		if most := int64(time.Since(began)/100/cost) + 4; calls.Load() > most {
			t.Errorf("%d digests in %v", calls.Load(), time.Since(began))
		}
	})
}

func TestReadyMadeStructureAddsNoRoundWhenItCloses(t *testing.T) {
	runBanks(t, 1, func(b banks) {
		m, err := kv.Open[int](b.ctx(), b.Node(0), "map")
		b.must(err)
		_, err = m.Put(b.ctx(), "key", 1)
		b.must(err)
		time.Sleep(time.Second)
		before := b.entries(copycat.NamedID("map"))
		b.must(m.Close(b.ctx()))
		time.Sleep(2 * time.Minute)
		if added := b.entries(copycat.NamedID("map")) - before; added != 1 {
			t.Errorf("%d entries follow the write, want only the end of the session", added)
		}
	})
}

func TestShutdownDoesNotWaitForAReplayToReachTheDigest(t *testing.T) {
	runBanks(t, 1, func(b banks) {
		b.pay(b.open(0, lenientBank), slices.Repeat([]int{1}, 100)...)
		b.deploy(0, bankVersion{Apply: func(a *account, amount int, c copycat.Commit) bool {
			time.Sleep(100 * time.Millisecond)
			return lenientBank.Apply(a, amount, c)
		}})
		time.Sleep(time.Second)
		began := time.Now()
		if b.Stop(0); time.Since(began) > time.Second {
			t.Errorf("Shutdown took %v", time.Since(began))
		}
	})
}

// sumDatabase is a Durable whose rows outlive its process.
type sumDatabase struct {
	sum atomic.Int64
	at  atomic.Pointer[copycat.Position]
}

func (d *sumDatabase) Apply(uint64, [][]byte) []any { return nil }
func (d *sumDatabase) HasOwnData() (bool, error)    { return false, nil }
func (d *sumDatabase) StateSize() int64             { return 8 }
func (d *sumDatabase) StateDigest() []byte          { return fmt.Append(nil, d.sum.Load()) }

func (d *sumDatabase) ApplyCommit(c copycat.Commit, changes [][]byte) []any {
	d.sum.Add(int64(len(changes)))
	d.at.Store(&c.Position)
	return nil
}

func (d *sumDatabase) AppliedPosition() (copycat.Position, error) {
	return *cmp.Or(d.at.Load(), new(copycat.Position)), nil
}

func (d *sumDatabase) SavePosition(p copycat.Position) error {
	d.at.Store(&p)
	return nil
}

func (d *sumDatabase) Capture() (func(io.Writer) error, error) {
	sum := d.sum.Load()
	return func(w io.Writer) error { return binary.Write(w, binary.BigEndian, sum) }, nil
}

func (d *sumDatabase) Restore(from io.Reader) error {
	var sum int64
	err := binary.Read(from, binary.BigEndian, &sum)
	d.sum.Store(sum)
	return err
}

func TestDurableThatWasEditedWhileItWasDownIsReported(t *testing.T) {
	runBanks(t, 1, func(b banks) {
		db := new(sumDatabase)
		open := func(edit int64) *copycat.Subscription {
			b.Stop(0)
			db.sum.Add(edit)
			b.must(b.Start(0))
			sub, err := copycat.SubscribeWith(b.ctx(), b.Node(0), bankID, db)
			b.must(err)
			b.must(sub.ReadBarrier(b.ctx()))
			time.Sleep(time.Minute)
			return sub
		}
		_, err := open(0).Propose(b.ctx(), []byte("one"))
		b.must(err)
		if sub := open(0); b.diverged(0) || len(sub.Errors()) > 0 {
			t.Fatal("an intact database is reported")
		}
		sub := open(5)
		if e, ok := errors.AsType[*copycat.DivergenceError](<-sub.Errors()); !ok || !e.Replayed || !b.diverged(0) {
			t.Fatalf("the error is %v, and the conditions are %v", e, b.Node(0).Status().Conditions)
		}
		b.must(copycat.TakeSnapshot(b.ctx(), b.Node(0), bankID))
		if time.Sleep(time.Second); b.diverged(0) {
			t.Error("the remedy has not cleared the condition")
		}
	})
}

func TestRestoreVoidsTheDigest(t *testing.T) {
	runBanks(t, 1, func(b banks) {
		bank := b.open(0, lenientBank)
		b.pay(bank, 100, -150)
		b.must(bank.Unsubscribe(b.ctx()))
		var backup bytes.Buffer
		_, err := copycat.Backup(b.ctx(), b.Node(0), &backup, copycat.BackupOptions{})
		b.must(err)
		_, err = copycat.ReplaceStructure(b.ctx(), b.Node(0), &backup, bankID, copycat.RestoreOptions{})
		b.must(err)
		b.expectBalance(b.open(0, strictBank), 100)
	})
}
