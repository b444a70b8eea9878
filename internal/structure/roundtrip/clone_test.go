package roundtrip

import (
	"container/list"
	"database/sql"
	"io"
	"math/big"
	"net/netip"
	"os"
	"reflect"
	"sync"
	"testing"
	"time"
)

func TestCloneSharesNoData(t *testing.T) {
	type result struct {
		Names   []string
		spare   []int
		byName  map[string][]int
		Balance *big.Int
		Any     any
		Pairs   [1]box[*int]
	}
	fresh := func() result {
		return result{[]string{"a"}, make([]int, 0, 1), map[string][]int{"a": {1}}, big.NewInt(1), box[[]int]{[]int{1}}, [1]box[*int]{{new(1)}}}
	}
	state := fresh()
	clone := Clone(state)
	if !reflect.DeepEqual(clone, state) {
		t.Fatalf("the clone is %v", clone)
	}
	boxed, _ := clone.Any.(box[[]int])
	clone.Names[0], clone.byName["a"][0], clone.byName["b"], boxed.V[0], *clone.Pairs[0].V = "b", 2, nil, 2, 2
	clone.spare = append(clone.spare, 2)
	clone.Balance.SetInt64(2)
	if !reflect.DeepEqual(state, fresh()) || state.spare[:1][0] != 0 {
		t.Errorf("the state has become %v", state)
	}
}

func TestCloneKeepsIdentities(t *testing.T) {
	type result struct {
		Err  error
		At   time.Time
		Zone *time.Location
		Addr netip.Addr
		Type reflect.Type
		Out  io.Writer
		DB   *sql.DB
	}
	state := result{io.EOF, time.Now(), time.Local, netip.MustParseAddr("10.0.0.1"), reflect.TypeFor[int](), os.Stdout, new(sql.DB)}
	if clone := Clone(state); clone != state {
		t.Errorf("the clone is %v", clone)
	}
	if HasReferences[box[[2]time.Time]]() || !HasReferences[tags]() {
		t.Error("HasReferences is wrong")
	}
}

func TestCloneCopiesDataBesideALock(t *testing.T) {
	state := new(struct {
		mu    sync.Mutex
		Names []string
	})
	state.mu.Lock()
	defer state.mu.Unlock()
	if Clone(state) == state {
		t.Error("the pointer is kept")
	}
}

func TestCloneEndsCycles(t *testing.T) {
	object, array := map[string]any{}, make([]any, 1)
	object["self"], array[0] = object, array
	if clone := Clone([]any{object, array}); !reflect.DeepEqual(clone, []any{object, array}) {
		t.Error("the clone differs")
	}

	names := list.New()
	names.PushBack("a")
	clone := Clone(names)
	clone.PushBack("b")
	if names.Len() != 1 || clone.Front().Next() != clone.Back() || clone.Back().Next() != nil {
		t.Error("the lists are entangled")
	}
}
