package whole

import (
	"context"
	"fmt"
	"math"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/anishathalye/porcupine"

	"github.com/copycat-replication/copycat/internal/testing/history"
	"github.com/copycat-replication/copycat/internal/testing/history/register"
)

// ledger is what the clients have been told. A key's first word names the kind of violation.
type ledger struct {
	mu      sync.Mutex
	facts   table[string, string]
	floors  table[string, int64]
	places  table[int64, string] // where a unique value was seen
	refused table[int64, string] // why a unique value must never be seen
	holders table[string, []holder]
}

// table is a map whose zero value can be written.
type table[K comparable, V any] map[K]V

func (t *table[K, V]) set(key K, value V) {
	if *t == nil {
		*t = table[K, V]{}
	}
	(*t)[key] = value
}

// record calls f with the ledger locked, unless the process has crashed.
func (c *client) record(f func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.void() {
		f()
	}
}

func kindOf(key string) string { return strings.Fields(key)[0] }

// agree expects that everybody gives a key the same value.
func agree[V comparable](c *client, key string, value V) {
	c.record(func() {
		text := fmt.Sprint(value)
		if old, known := c.facts[key]; known && old != text {
			c.violated("disagreement on "+kindOf(key), "%s is %s, and was %s", key, text, old)
		}
		c.facts.set(key, text)
	})
}

// once expects that nobody else reports a key.
func (c *client) once(key string) { agree(c, key, c.unique()) }

// floor returns the highest number that has been reported for a key. Take it before a call.
func (w *world) floor(key string) int64 {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.floors[key]
}

// reached reports a number, which must be at least the floor from before the call.
func reached[N int | int64 | uint64](c *client, key string, floor int64, n N) {
	c.record(func() {
		if int64(n) < floor {
			c.violated("stale "+kindOf(key), "%s is %d, want at least %d", key, n, floor)
		}
		c.floors.set(key, max(c.floors[key], int64(n)))
	})
}

// increment wraps a call that adds one to a count and returns the sum.
func (c *client) increment(key string, add func() (int64, error)) {
	attempts := func(n int64) {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.floors.set("attempts "+key, c.floors["attempts "+key]+n)
	}
	floor := c.floor(key)
	attempts(1)
	if sum, err := add(); err == nil {
		c.counted(key, floor+1, sum)
		c.once(fmt.Sprint(key, " sum ", sum))
	} else if !unknown(err) {
		attempts(-1)
	}
}

// counted reports a count, which must not exceed the increments that may have happened.
func (c *client) counted(key string, floor, count int64) {
	reached(c, key, floor, count)
	if most := c.floor("attempts " + key); count > most {
		c.violated("repeated increment of "+kindOf(key), "%s is %d after %d attempts", key, count, most)
	}
	c.progress()
}

// saw reports where a unique value is. It must be there only, and must not have been refused.
func (c *client) saw(value int64, place string) {
	c.record(func() {
		if why, ok := c.refused[value]; ok {
			c.violated("refused write in "+kindOf(place), "%d is at %s, but %s", value, place, why)
		}
		if old, ok := c.places[value]; ok && old != place {
			c.violated("repeated write in "+kindOf(place), "%d is at %s and at %s", value, place, old)
		}
		c.places.set(value, place)
	})
}

// never reports that the write of a unique value has not happened, and never will.
func (c *client) never(value int64, why string) {
	c.record(func() {
		c.refused.set(value, c.name+" was told: "+why)
		if place, ok := c.places[value]; ok {
			c.violated("refused write in "+kindOf(place), "%d is at %s, but %s", value, place, why)
		}
	})
}

// wrote reports the outcome of the write of a unique value.
func (c *client) wrote(value int64, place string, err error) {
	if err == nil {
		c.saw(value, place)
		c.progress()
	} else if !unknown(err) {
		c.never(value, err.Error())
	}
}

type lease interface{ Done() <-chan struct{} }

func over(l lease) bool {
	select {
	case <-l.Done():
		return true
	default:
		return false
	}
}

type holder struct {
	lease
	c      *client
	token  uint64
	shared bool
}

func (h holder) gone() bool { return h.c.p.Crashed() || over(h) }

// holds reports a lease. All earlier ones on the resource must be over, unless both are shared, and the tokens of
// exclusive ones must grow.
func (c *client) holds(resource string, l lease, token uint64, shared bool) {
	c.logf("%s holds %s with token %d", c.name, resource, token)
	c.progress()
	c.record(func() {
		h := holder{l, c, token, shared}
		if h.gone() {
			return
		}
		others := slices.DeleteFunc(c.holders[resource], holder.gone)
		for _, other := range others {
			if !shared || !other.shared {
				c.violated("two holders of "+kindOf(resource), "holds %s with %d, and so does %s with %d", resource, token, other.c.name, other.token)
			}
		}
		if c.holders.set(resource, append(others, h)); shared {
			return
		}
		if int64(token) <= c.floors[resource] {
			c.violated("old token of "+kindOf(resource), "holds %s with %d after %d", resource, token, c.floors[resource])
		}
		c.floors.set(resource, int64(token))
	})
}

// registers is a history of puts and linearizable gets, for porcupine.
type registers struct {
	mu         sync.Mutex
	operations []porcupine.Operation
	read       table[int64, bool]
}

func registerValue(v int64) history.ID { return history.ID{Seq: uint64(v)} }

// step puts a unique value into one of a few keys, or gets it. get returns 0 for a key without a value.
func (rs *registers) step(c *client, keys int, put func(ctx context.Context, key string, v int64) error, get func(ctx context.Context, key string) (int64, error)) {
	index, v := c.r.IntN(keys), c.unique()
	key := fmt.Sprint("register/", index)
	op := porcupine.Operation{Call: v}
	var err error
	isPut := c.r.IntN(2) == 0
	if isPut {
		op.Input = register.Input{Op: history.OpPut, Key: uint32(index), ID: registerValue(v)}
		err = c.do(fmt.Sprint("put ", key, " ", v), func(ctx context.Context) error { return put(ctx, key, v) })
	} else {
		v, err = call(c, "get "+key, func(ctx context.Context) (int64, error) { return get(ctx, key) })
		op.Input, op.Output = register.Input{Op: history.OpRead, Key: uint32(index)}, registerValue(v)
	}
	if op.Return = c.unique(); err == nil {
		c.progress()
	} else if op.Return = math.MaxInt64; !isPut || !unknown(err) {
		return
	}
	rs.mu.Lock()
	defer rs.mu.Unlock()
	if rs.operations = append(rs.operations, op); !isPut {
		rs.read.set(v, true)
	}
}

// check leaves out the puts with an unknown outcome that nobody has read. They explain nothing, and each would
// double the search.
func (rs *registers) check(c *client) {
	operations := slices.DeleteFunc(rs.operations, func(op porcupine.Operation) bool {
		return op.Return == math.MaxInt64 && !rs.read[int64(op.Input.(register.Input).ID.Seq)]
	})
	if result := porcupine.CheckOperationsTimeout(register.Model(), operations, time.Minute); result != porcupine.Ok {
		c.violated("not linearizable", "%d operations: %s", len(operations), result)
		c.logf("%v", operations)
	}
}
