package copycattest_test

import (
	"bytes"
	"cmp"
	"context"
	"encoding/gob"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/admin"
	"github.com/copycat-replication/copycat/copycattest"
	"github.com/copycat-replication/copycat/internal/testing/long"
	rig "github.com/copycat-replication/copycat/internal/testing/modelrig"
	"github.com/copycat-replication/copycat/structures"
	"github.com/copycat-replication/copycat/structures/eventlog"
	"github.com/copycat-replication/copycat/structures/kv"
	"github.com/copycat-replication/copycat/structures/queue"
)

// Each test runs a row of docs/guide/changing-your-program.md: what happens, and then the safe way.

const deploySnapshotEntries = 20

func deploys(t *testing.T, test func(*testing.T, *copycattest.Simulation)) {
	copycattest.Simulate(t, 1, test, func(cfg *copycat.Config) { cfg.SnapshotEntries = deploySnapshotEntries })
}

// deploy restarts the node with a version of the program.
func deploy[S, C, R any](t *testing.T, c *copycattest.Simulation, m copycat.TypedMachine[S, C, R]) *copycat.Typed[S, C, R] {
	t.Helper()
	c.Stop(0)
	return got(m.Subscribe(t.Context(), c.Start(0), copycat.NamedID("bank")))(t)
}

// compact sends a change 30 times, which makes a snapshot due. An incomplete copy can still send.
func compact[S, C, R any](t *testing.T, sub *copycat.Typed[S, C, R], change C) {
	t.Helper()
	for range 30 {
		check(t, sub.Send(t.Context(), change))
		time.Sleep(time.Second)
	}
}

func stateOf[S, C, R any](t *testing.T, sub *copycat.Typed[S, C, R]) (state S) {
	t.Helper()
	check(t, sub.View(within(t, time.Minute), copycat.Linearizable, func(s S) { state = s }))
	return state
}

func expectCondition(t *testing.T, c *copycattest.Simulation, kind copycat.ConditionKind) {
	t.Helper()
	if !hasCondition(c, kind) {
		t.Errorf("%v is not among %v", kind, c.Node(0).Status().Conditions)
	}
}

func hasCondition(c *copycattest.Simulation, kind copycat.ConditionKind) bool {
	time.Sleep(5 * time.Second)
	return slices.ContainsFunc(c.Node(0).Status().Conditions, func(c copycat.Condition) bool { return c.Kind == kind })
}

// withTypes returns a version that only decodes.
func withTypes[S, C any]() copycat.TypedMachine[S, C, int] {
	return copycat.TypedMachine[S, C, int]{Apply: func(*S, C, copycat.Commit) int { return 0 }}
}

// paying returns a version with the state S that applies payments as v1 does.
func paying[S any](balances func(*S) map[string]int) copycat.TypedMachine[S, paymentV1, int] {
	return copycat.TypedMachine[S, paymentV1, int]{Apply: func(state *S, p paymentV1, c copycat.Commit) int {
		return v1.Apply(&bankV1{balances(state)}, p, c)
	}}
}

func expectNamed(t *testing.T, err, want error, text string) {
	t.Helper()
	if !errors.Is(err, want) || !strings.Contains(err.Error(), text) {
		t.Errorf("the error is %v; want %v with %q", err, want, text)
	}
}

func expectUnloadable(t *testing.T, c *copycattest.Simulation, sub *copycat.Subscription, cause string) {
	t.Helper()
	err := sub.ReadBarrier(within(t, 10*time.Second))
	rig.Is(t, err, context.DeadlineExceeded)
	expectNamed(t, err, copycat.ErrCodec, cause)
	expectCondition(t, c, copycat.ConditionProviderFailed)
	rig.Equal(t, waitHealthy(c.Node(0), time.Second) != nil, true)
	probe := httptest.NewRecorder()
	admin.Handler(c.Node(0)).ServeHTTP(probe, httptest.NewRequestWithContext(t.Context(), http.MethodGet, "http://localhost/readyz", nil))
	rig.Equal(t, probe.Code, http.StatusOK)
}

func TestDeployAddsAndRemovesAField(t *testing.T) {
	deploys(t, func(t *testing.T, c *copycattest.Simulation) {
		got(deploy(t, c, v2).Propose(t.Context(), paymentV2{"alice", 10, "rent"}))(t)
		compact(t, deploy(t, c, v1), paymentV1{"alice", 10})
		expectCondition(t, c, copycat.ConditionCopyIncomplete)
		rig.Equal(t, stateOf(t, deploy(t, c, v2)), bankV2{map[string]int{"alice": 310}, map[string]string{"alice": "rent"}})

		discarding := v1
		discarding.DiscardUnknown = true
		compact(t, deploy(t, c, discarding), paymentV1{"alice", 10})
		rig.Equal(t, stateOf(t, deploy(t, c, v1)).Balances["alice"], 610)
		expectComplete(t, c.Node(0))
		rig.Equal(t, len(stateOf(t, deploy(t, c, v2)).Notes), 0)
	})
}

func TestFirstDeployIsRolledBack(t *testing.T) {
	deploys(t, func(t *testing.T, c *copycattest.Simulation) {
		compact(t, deploy(t, c, v2), paymentV2{Account: "alice", Amount: 10})
		rig.Equal(t, bankStatus(t, c).Snapshot > 0, true)
		rig.Equal(t, stateOf(t, deploy(t, c, v1)).Balances["alice"], 300)
		expectComplete(t, c.Node(0))
	})
}

type limitedBank struct{ Balances, Limits map[string]int }

// limited rejects a payment above the limit, if there is one.
func limited(initial map[string]int) copycat.TypedMachine[limitedBank, paymentV1, int] {
	return copycat.TypedMachine[limitedBank, paymentV1, int]{
		Initial: func() limitedBank { return limitedBank{map[string]int{}, maps.Clone(initial)} },
		Apply: func(b *limitedBank, p paymentV1, _ copycat.Commit) int {
			if limit, ok := b.Limits["payment"]; !ok || p.Amount <= limit {
				b.Balances[p.Account] += p.Amount
			}
			return b.Balances[p.Account]
		},
	}
}

func TestDeployAddsAMapWithDefaults(t *testing.T) {
	deploys(t, func(t *testing.T, c *copycattest.Simulation) {
		got(deploy(t, c, v1).Propose(t.Context(), paymentV1{"alice", 3000}))(t)
		expectUnloadable(t, c, deploy(t, c, limited(map[string]int{"payment": 1000})).Subscription, `lacks the map "Limits"`)
		rig.Is(t, copycat.TakeSnapshot(within(t, time.Minute), c.Node(0), copycat.NamedID("bank")), copycat.ErrNoSnapshot)
		rig.Equal(t, stateOf(t, deploy(t, c, limited(map[string]int{}))), limitedBank{map[string]int{"alice": 3000}, map[string]int{}})
	})
}

func TestDeployEditsInitial(t *testing.T) {
	deploys(t, func(t *testing.T, c *copycattest.Simulation) {
		got(deploy(t, c, limited(map[string]int{"payment": 1000})).Propose(t.Context(), paymentV1{"alice", 800}))(t)
		rig.Equal(t, stateOf(t, deploy(t, c, limited(map[string]int{"payment": 500}))).Balances["alice"], 800)
	})
}

func TestDeployFindsAStructureWithoutAnInitialState(t *testing.T) {
	stub := func() ([]byte, error) { return []byte("null"), nil }
	for _, provider := range []copycat.SnapshotProvider{nil, stub} {
		deploys(t, func(t *testing.T, c *copycattest.Simulation) {
			writer := got(copycat.SubscribeToDataStructureWith(t.Context(), c.Node(0), copycat.NamedID("bank"), provider))(t)
			writer.Proposals() <- []byte(`{"Account":"alice","Amount":800}`)
			time.Sleep(2 * time.Second)
			expectUnloadable(t, c, deploy(t, c, limited(map[string]int{"payment": 500})).Subscription, "Initial")
			rig.Equal(t, stateOf(t, deploy(t, c, limited(map[string]int{}))).Balances["alice"], 800)
		})
	}
}

func TestDeployImportsAState(t *testing.T) {
	deploys(t, func(t *testing.T, c *copycattest.Simulation) {
		state := limitedBank{map[string]int{"alice": 70}, map[string]int{"payment": 20}}
		createBank(t, c, got(copycat.DefaultCodec[limitedBank]().Encode(state))(t))
		machine := limited(map[string]int{"payment": 5})
		rig.Equal(t, got(deploy(t, c, machine).Propose(t.Context(), paymentV1{"alice", 10}))(t), 80)
		check(t, copycat.TakeSnapshot(within(t, time.Minute), c.Node(0), copycat.NamedID("bank")))
		rig.Equal(t, got(deploy(t, c, machine).Propose(t.Context(), paymentV1{"alice", 10}))(t), 90)
	})
}

func TestDeployImportsABlankState(t *testing.T) {
	deploys(t, func(t *testing.T, c *copycattest.Simulation) {
		createBank(t, c, got(copycat.DefaultCodec[limitedBank]().Encode(limitedBank{map[string]int{}, map[string]int{}}))(t))
		rig.Equal(t, len(stateOf(t, deploy(t, c, limited(map[string]int{"payment": 5}))).Limits), 0)
	})
}

func TestDeployRefusesTheScalarsOfInitialAfterAStub(t *testing.T) {
	type quota struct{ Limit int }
	machine := withTypes[quota, int]()
	machine.Initial = func() quota { return quota{1000} }
	deploys(t, func(t *testing.T, c *copycattest.Simulation) {
		stub := func() ([]byte, error) { return []byte("{}"), nil }
		got(copycat.SubscribeToDataStructureWith(t.Context(), c.Node(0), copycat.NamedID("bank"), stub))(t)
		time.Sleep(2 * time.Second)
		sub := deploy(t, c, machine)
		expectNamed(t, rig.Err(sub.Propose(within(t, 10*time.Second), 1)), copycat.ErrCodec, "leave that data out of Initial")
	})
}

func TestDeployAddsAStructToTheState(t *testing.T) {
	type limited struct {
		Balances map[string]int
		Limits   struct{ Daily int } `json:",omitzero"`
	}
	deploys(t, func(t *testing.T, c *copycattest.Simulation) {
		compact(t, deploy(t, c, v1), paymentV1{"alice", 10})
		compact(t, deploy(t, c, paying(func(b *limited) map[string]int { return b.Balances })), paymentV1{})
		stateOf(t, deploy(t, c, v1))
		expectComplete(t, c.Node(0))
	})
}

func TestDeployRenamesAField(t *testing.T) {
	type renamed struct{ Accounts map[string]int }
	type tagged struct {
		Accounts map[string]int `json:"Balances"`
	}
	deploys(t, func(t *testing.T, c *copycattest.Simulation) {
		compact(t, deploy(t, c, v1), paymentV1{"alice", 10})
		mistaken := deploy(t, c, withTypes[renamed, paymentV1]())
		compact(t, mistaken, paymentV1{"alice", 10})
		expectNamed(t, mistaken.ReadBarrier(t.Context()), copycat.ErrCopyIncomplete, `"Balances"`)
		expectCondition(t, c, copycat.ConditionCopyIncomplete)
		rig.Equal(t, stateOf(t, deploy(t, c, v1)).Balances["alice"], 600)

		rig.Equal(t, stateOf(t, deploy(t, c, paying(func(b *tagged) map[string]int { return b.Accounts }))).Accounts["alice"], 600)
		expectComplete(t, c.Node(0))
	})
}

func TestDeployRetypesAField(t *testing.T) {
	deploys(t, func(t *testing.T, c *copycattest.Simulation) {
		got(deploy(t, c, v1).Propose(t.Context(), paymentV1{"alice", 10}))(t)
		deploy(t, c, withTypes[bankV1, struct{ Account, Amount string }]())
		expectCondition(t, c, copycat.ConditionCopyIncomplete)

		compact(t, deploy(t, c, v1), paymentV1{"alice", 10})
		expectUnloadable(t, c, deploy(t, c, withTypes[struct{ Balances map[string]string }, paymentV1]()).Subscription, "Balances")
		rig.Equal(t, stateOf(t, deploy(t, c, v1)).Balances["alice"], 310)
	})
}

func TestDeployAddsAKindOfChange(t *testing.T) {
	type oldChange struct{ Op string }
	type newChange struct {
		Op     string
		Freeze string `json:",omitzero"`
	}
	newer := copycat.TypedMachine[bool, newChange, int]{Apply: func(frozen *bool, c newChange, _ copycat.Commit) int {
		*frozen = *frozen || c.Op == "freeze" || c.Freeze != ""
		return 0
	}}
	for change, want := range map[newChange]error{{Op: "freeze"}: copycat.ErrDiverged, {Freeze: "alice"}: copycat.ErrCopyIncomplete} {
		deploys(t, func(t *testing.T, c *copycattest.Simulation) {
			got(deploy(t, c, newer).Propose(t.Context(), change))(t)
			older := deploy(t, c, withTypes[bool, oldChange]())
			if rig.Is(t, older.ReadBarrier(t.Context()), want); errors.Is(want, copycat.ErrCopyIncomplete) {
				compact(t, older, oldChange{})
			}
			rig.Equal(t, stateOf(t, deploy(t, c, newer)), true)
		})
	}
}

// gobCodec marks its format with a zero byte, with which no JSON begins.
type gobCodec[T any] struct{ readsJSON, writesJSON bool }

func (c gobCodec[T]) Encode(value T) ([]byte, error) {
	if c.writesJSON {
		return copycat.JSONCodec[T]{}.Encode(value)
	}
	data := bytes.NewBuffer([]byte{0})
	err := gob.NewEncoder(data).Encode(value)
	return data.Bytes(), err
}

func (c gobCodec[T]) Decode(data []byte) (value T, err error) {
	data, marked := bytes.CutPrefix(data, []byte{0})
	if !marked && c.readsJSON {
		return copycat.JSONCodec[T]{}.Decode(data)
	}
	err = gob.NewDecoder(bytes.NewReader(data)).Decode(&value)
	return value, err
}

func TestDeployChangesTheCodec(t *testing.T) {
	long.Medium(t)
	deploys(t, func(t *testing.T, c *copycattest.Simulation) {
		got(deploy(t, c, v1).Propose(t.Context(), paymentV1{"alice", 10}))(t)
		m := v1
		m.ChangeCodec = gobCodec[paymentV1]{}
		expectNamed(t, deploy(t, c, m).ReadBarrier(t.Context()), copycat.ErrCopyIncomplete, "change 1 was skipped")
		expectCondition(t, c, copycat.ConditionCopyIncomplete)
		m.StateCodec = gobCodec[bankV1]{}
		expectUnloadable(t, c, deploy(t, c, m).Subscription, "decode state")

		for _, writesJSON := range []bool{true, false, true} { // two deploys and a rollback
			m.StateCodec, m.ChangeCodec = gobCodec[bankV1]{true, writesJSON}, gobCodec[paymentV1]{true, writesJSON}
			compact(t, deploy(t, c, m), paymentV1{"alice", 10})
			expectComplete(t, c.Node(0))
		}
		rig.Equal(t, stateOf(t, deploy(t, c, m)).Balances["alice"], 910)
	})
}

func TestDeployAddsACheck(t *testing.T) {
	versioned := copycat.TypedMachine[bankV1, paymentV3, bool]{Initial: v1.Initial, Apply: applyWithRules}
	unconditional := versioned
	unconditional.Apply = func(b *bankV1, p paymentV3, c copycat.Commit) bool { p.Rules = 1; return applyWithRules(b, p, c) }
	deploys(t, func(t *testing.T, c *copycattest.Simulation) {
		got(deploy(t, c, v1).Propose(t.Context(), paymentV1{"alice", -10}))(t)
		rig.Is(t, deploy(t, c, unconditional).ReadBarrier(t.Context()), copycat.ErrDiverged)
		expectCondition(t, c, copycat.ConditionStateMachineFailed)

		bank := deploy(t, c, versioned)
		rig.Equal(t, got(bank.Propose(t.Context(), paymentV3{"alice", -10, 1}))(t), false)
		rig.Equal(t, stateOf(t, bank).Balances["alice"], -10)
	})
}

func TestDeployFixesAPanic(t *testing.T) {
	buggy := v1
	buggy.Apply = func(b *bankV1, p paymentV1, c copycat.Commit) int { return v1.Apply(b, p, c) / p.Amount }
	deploys(t, func(t *testing.T, c *copycattest.Simulation) {
		bank := deploy(t, c, buggy)
		got(bank.Propose(t.Context(), paymentV1{"alice", 10}))(t)
		rig.Is(t, rig.Err(bank.Propose(t.Context(), paymentV1{"bob", 0})), copycat.ErrStateMachine)
		rig.Is(t, deploy(t, c, buggy).ReadBarrier(t.Context()), copycat.ErrStateMachine)
		expectCondition(t, c, copycat.ConditionStateMachineFailed)

		rig.Equal(t, stateOf(t, deploy(t, c, v1)).Balances, map[string]int{"alice": 10, "bob": 0})
		check(t, waitHealthy(c.Node(0), time.Minute))
	})
}

func TestDeployAddsAFieldToAMapsValues(t *testing.T) {
	deploys(t, func(t *testing.T, c *copycattest.Simulation) {
		ctx := t.Context()
		older, newer := got(kv.Open[paymentV1](ctx, c.Node(0), "m"))(t), got(kv.Open[paymentV2](ctx, c.Node(0), "m"))(t)
		got(newer.Put(ctx, "k", paymentV2{"alice", 10, "rent"}))(t)
		read := got(older.Get(ctx, "k"))(t)
		rig.Equal(t, got(newer.Get(ctx, "k"))(t).Value.Note, "rent")
		rig.Is(t, rig.Err(older.CompareAndSwap(ctx, "k", read.Revision, read.Value)), structures.ErrUnknownField)
		rig.Equal(t, got(newer.Get(ctx, "k"))(t).Value.Note, "rent")
		got(older.Put(ctx, "k", read.Value))(t)
		rig.Equal(t, got(newer.Get(ctx, "k"))(t).Value.Note, "")
		expectComplete(t, c.Node(0))
	})
}

func TestDeployAddsAKindOfJob(t *testing.T) {
	long.Medium(t)
	deploys(t, func(t *testing.T, c *copycattest.Simulation) {
		ctx := t.Context()
		older := got(queue.Open[int](ctx, c.Node(0), "q", queue.WithRetry(queue.Retry{MaxAttempts: 1})))(t)
		newer := got(queue.Open[string](ctx, c.Node(0), "q"))(t)
		for _, job := range append(slices.Repeat([]string{"undecodable"}, 257), "7") {
			got(newer.Put(ctx, job))(t)
		}
		refuse := func(context.Context, *queue.Delivery[int]) error { return structures.ErrInvalid }
		rig.Is(t, older.Consume(within(t, time.Minute), 1, refuse), context.DeadlineExceeded)
		status := got(newer.Status(ctx))(t)
		rig.Equal(t, []int{status.Ready, status.Dead}, []int{256, 2})

		for dead, err := range newer.DeadLetters(ctx) {
			check(t, err)
			check(t, newer.Requeue(ctx, dead.ID))
		}
		rig.Equal(t, got(newer.Status(ctx))(t).Ready, 258)
	})
}

func TestDeployLengthensTheRetention(t *testing.T) {
	deploys(t, func(t *testing.T, c *copycattest.Simulation) {
		open := func(opts ...eventlog.Option) *eventlog.Log[int] {
			return got(eventlog.Open[int](t.Context(), c.Node(0), "l", opts...))(t)
		}
		short := eventlog.WithRetention(eventlog.Retention{MaxAge: time.Second})
		check(t, open(short).SetRetention(t.Context(), eventlog.Retention{MaxAge: time.Hour}))
		offset := got(open().Append(t.Context(), 1))(t)
		time.Sleep(5 * time.Second)
		rig.Equal(t, got(open().Status(t.Context()))(t).Oldest, offset)
		rig.Equal(t, got(open(short).Status(t.Context()))(t).Oldest, offset)
	})
}

// afterAnOldSnapshot returns the state once a new version has proposed a change, and v1 has then run until a snapshot was due.
// noticed reports whether v1 was incomplete.
func afterAnOldSnapshot[S, C any](t *testing.T, newer copycat.TypedMachine[S, C, int], change C) (state S, noticed bool) {
	t.Helper()
	deploys(t, func(t *testing.T, c *copycattest.Simulation) {
		got(deploy(t, c, newer).Propose(t.Context(), change))(t)
		compact(t, deploy(t, c, withTypes[bankV1, paymentV1]()), paymentV1{})
		noticed = hasCondition(c, copycat.ConditionCopyIncomplete)
		state = stateOf(t, deploy(t, c, newer))
	})
	return state, noticed
}

func TestDeployAddsADerivedField(t *testing.T) {
	type bank struct {
		Payments int `json:",omitzero"`
	}
	type payment struct {
		Amount  int
		Counted bool `json:",omitzero"`
	}
	counting := func(always bool) copycat.TypedMachine[bank, payment, int] {
		return copycat.TypedMachine[bank, payment, int]{Apply: func(b *bank, p payment, _ copycat.Commit) int {
			if p.Amount != 0 && (always || p.Counted) {
				b.Payments++
			}
			return b.Payments
		}}
	}
	deploys(t, func(t *testing.T, c *copycattest.Simulation) {
		got(deploy(t, c, counting(true)).Propose(t.Context(), payment{Amount: 10}))(t)
		rig.Is(t, deploy(t, c, withTypes[bankV1, paymentV1]()).ReadBarrier(t.Context()), copycat.ErrDiverged)
		rig.Equal(t, stateOf(t, deploy(t, c, counting(true))).Payments, 1)
	})

	state, noticed := afterAnOldSnapshot(t, counting(false), payment{10, true})
	rig.Equal(t, state.Payments, 1)
	rig.Equal(t, noticed, true)
}

func TestDeploySetsAPointerToZero(t *testing.T) {
	type limit struct{ Limit *int } // the state, and also the change
	newer := copycat.TypedMachine[limit, limit, int]{Apply: func(state *limit, change limit, _ copycat.Commit) int {
		*state = cmp.Or(change, *state)
		return 0
	}}
	state, noticed := afterAnOldSnapshot(t, newer, limit{new(0)})
	rig.Equal(t, state.Limit, new(0))
	rig.Equal(t, noticed, true)
}

// expectAfterUnsetFields checks whether v1 is incomplete after an empty change of type C, and the error of its reads.
func expectAfterUnsetFields[C any](t *testing.T, incomplete bool, want error) {
	t.Helper()
	deploys(t, func(t *testing.T, c *copycattest.Simulation) {
		var unset C
		got(deploy(t, c, withTypes[bankV1, C]()).Propose(t.Context(), unset))(t)
		rig.Is(t, deploy(t, c, withTypes[bankV1, paymentV1]()).ReadBarrier(t.Context()), want)
		rig.Equal(t, hasCondition(c, copycat.ConditionCopyIncomplete), incomplete)
	})
}

func TestDeployAddsAFieldWithoutATag(t *testing.T) {
	type array struct{ ID [16]byte }
	type quoted struct {
		Cents int64 `json:",string"`
	}
	type omitted struct {
		ID    [16]byte `json:",omitzero"`
		Cents int64    `json:",string,omitzero"`
	}
	expectAfterUnsetFields[struct{ Note string }](t, true, nil)
	expectAfterUnsetFields[array](t, true, copycat.ErrCopyIncomplete)
	expectAfterUnsetFields[quoted](t, true, copycat.ErrCopyIncomplete)
	expectAfterUnsetFields[omitted](t, false, nil)
}

// divergesBesideV1 reports whether a version with the state S diverges from v1, if each digest is the JSON of the state.
func divergesBesideV1[S any](t *testing.T, initial func() S) (diverged bool) {
	t.Helper()
	older, newer := withTypes[bankV1, paymentV1](), withTypes[S, paymentV1]()
	older.Digest, newer.Digest, newer.Initial = jsonDigest[bankV1], jsonDigest[S], initial
	deploys(t, func(t *testing.T, c *copycattest.Simulation) {
		stateOf(t, deploy(t, c, older))
		compact(t, got(newer.Subscribe(t.Context(), c.Node(0), copycat.NamedID("bank")))(t), paymentV1{})
		diverged = hasCondition(c, copycat.ConditionDiverged)
		rig.Equal(t, bankStatus(t, c).Snapshot > 0, !diverged)
	})
	return diverged
}

func jsonDigest[S any](state *S) []byte {
	data, err := json.Marshal(state)
	return fmt.Append(data, err)
}

func TestDeployAddsAFieldUnderAJSONDigest(t *testing.T) {
	type omitted struct {
		Balances map[string]int
		Notes    map[string]string `json:",omitempty"`
		Payments int               `json:",omitzero"`
	}
	type untagged struct{ Balances, Notes map[string]int }
	rig.Equal(t, divergesBesideV1(t, func() untagged { return untagged{} }), true)
	rig.Equal(t, divergesBesideV1(t, func() omitted { return omitted{Notes: map[string]string{}} }), false)
}

func bankStatus(t *testing.T, c *copycattest.Simulation) copycat.StructureStatus {
	t.Helper()
	status, found := c.Node(0).DataStructureStatus(copycat.NamedID("bank"))
	rig.Equal(t, found, true)
	return status
}

func TestDeployRemovesAFieldWithDefaultSettings(t *testing.T) {
	long.Medium(t)
	copycattest.Simulate(t, 1, func(t *testing.T, c *copycattest.Simulation) {
		got(deploy(t, c, v2).Propose(t.Context(), paymentV2{"alice", 10, "rent"}))(t)
		discarding := v1
		discarding.DiscardUnknown = true
		compact(t, deploy(t, c, discarding), paymentV1{"alice", 10})
		time.Sleep(10 * time.Minute)
		deploy(t, c, v1)
		expectCondition(t, c, copycat.ConditionCopyIncomplete)

		bank := deploy(t, c, discarding)
		stateOf(t, bank)
		for noted, sent := bankStatus(t, c).Commits, 0; bankStatus(t, c).Snapshot <= noted; sent += 10_000 {
			if sent > 100_000 {
				t.Fatalf("no snapshot after %d changes", sent)
			}
			for range 10_000 {
				check(t, bank.Send(t.Context(), paymentV1{Account: "alice"}))
			}
			time.Sleep(5 * time.Second)
		}
		rig.Equal(t, stateOf(t, deploy(t, c, v1)).Balances["alice"], 310)
		expectComplete(t, c.Node(0))
	})
}
