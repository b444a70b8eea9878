package roundtrip

import (
	"container/list"
	"database/sql"
	"errors"
	"io"
	"math/big"
	"net"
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

type (
	codeError   struct{ detail *string }
	fieldsError []string
)

func (codeError) Error() string   { return "code" }
func (fieldsError) Error() string { return "fields" }

func TestCloneKeepsErrorsThatCanBeSentinels(t *testing.T) {
	sentinel := codeError{new("detail")}
	if !errors.Is(Clone[error](sentinel), sentinel) || !errors.Is(Clone(sentinel), sentinel) {
		t.Error("the sentinel has lost its identity")
	}
	state := fieldsError{"a"}
	if Clone(state)[0] = "b"; state[0] != "a" {
		t.Error("an error that is not comparable is shared")
	}
}

func TestCloneCopiesATimeBehindAPointer(t *testing.T) {
	state := new(time.Now())
	if clone := Clone(state); clone == state || !reflect.DeepEqual(clone, state) || clone.Location() != time.Local {
		t.Errorf("the clone is shared, or differs: %v", clone)
	}
}

func TestCloneCopiesDataBesideALock(t *testing.T) {
	state := &struct {
		mu    sync.Mutex
		Guard sync.RWMutex
		dirty bool
		Names []string
	}{dirty: true, Names: []string{"a"}}
	state.mu.Lock()
	defer state.mu.Unlock()
	state.Guard.RLock()
	defer state.Guard.RUnlock()
	clone := Clone(state)
	if clone.Names[0] = "b"; state.Names[0] != "a" || !clone.dirty {
		t.Error("the clone is shared, or differs")
	}
	if !clone.mu.TryLock() || !clone.Guard.TryLock() {
		t.Error("the clone is locked")
	}
}

func TestCloneKeepsServices(t *testing.T) {
	type counter struct {
		sync.Mutex
		n int
	}
	type server struct {
		sync.Mutex
		Name string
		done chan int
	}
	state := [4]any{&counter{n: 1}, &server{done: make(chan int)}, new(box[sync.WaitGroup]), new(box[*sync.Cond])}
	if Clone(state) != state {
		t.Error("a service is copied")
	}
	if HasReferences[net.TCPConn]() {
		t.Error("a socket is copied")
	}
}

func TestCloneMapsKeys(t *testing.T) {
	type result struct {
		Score map[*int]int
		Boxed map[any]int
		Order []*int
	}
	key := new(1)
	clone := Clone(result{map[*int]int{key: 42}, map[any]int{box[*int]{key}: 43}, []*int{key}})
	if k := clone.Order[0]; k == key || clone.Score[k] != 42 || clone.Boxed[box[*int]{k}] != 43 {
		t.Errorf("the clone is %v", clone)
	}
}

func TestCloneKeepsInteriorPointers(t *testing.T) {
	type row struct {
		ID    *int
		Cells [3]int
	}
	type result struct {
		Cell       *int
		Cells      []int
		Best       *row
		Pair       *[2]row
		Head, Tail []row
	}
	rows := []row{{ID: new(0)}, {ID: new(1)}, {ID: new(2)}, {new(3), [3]int{4, 5, 6}}}
	state := result{&rows[3].Cells[2], rows[3].Cells[1:], &rows[1], (*[2]row)(rows), rows[1:3], rows[2:]}
	c := Clone(state)
	if !reflect.DeepEqual(c, state) {
		t.Fatalf("the clone is %v", c)
	}
	if c.Best != &c.Pair[1] || c.Best != &c.Head[0] || &c.Head[1] != &c.Tail[0] {
		t.Error("the rows have come apart")
	}
	if c.Cell != &c.Cells[1] || c.Cell != &c.Tail[1].Cells[2] {
		t.Error("the cells have come apart")
	}
	if c.Best == state.Best || c.Cell == state.Cell || c.Tail[1].ID == rows[3].ID {
		t.Error("the clone is shared")
	}
}

func TestCloneOfAnElementHasItsList(t *testing.T) {
	names := list.New()
	first, last := names.PushBack("a"), names.PushBack("b")
	if e := Clone(first); e.Prev() != nil || e.Next() == last || e.Next().Next() != nil {
		t.Error("the list of the first element is wrong")
	}
	if e := Clone(last); e.Next() != nil || e.Prev() == first || e.Prev().Prev() != nil {
		t.Error("the list of the last element is wrong")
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
