package roundtrip

import (
	"encoding/json"
	"math/bits"
	"slices"
	"testing"
)

// symbols stands for the table of one process. The index of a name is its ID.
var symbols []string

func intern(name string) int {
	if !slices.Contains(symbols, name) {
		symbols = append(symbols, name)
	}
	return slices.Index(symbols, name)
}

// These types hold IDs, and write names.
type (
	symbol     int
	boxedID    struct{ id int }
	symbolList struct{ ids []int }
	symbolBits []uint64
	tallyByID  map[int]int
	pricedID   struct {
		ID    int
		Price float64
	}
)

func (s symbol) MarshalText() ([]byte, error)  { return []byte(symbols[s]), nil }
func (b boxedID) MarshalText() ([]byte, error) { return symbol(b.id).MarshalText() }

func (l symbolList) MarshalJSON() ([]byte, error) {
	var names []string
	for _, id := range l.ids {
		names = append(names, symbols[id])
	}
	return json.Marshal(names)
}

func (b symbolBits) MarshalJSON() ([]byte, error) {
	return symbolList{[]int{64*(len(b)-1) + bits.TrailingZeros64(b[len(b)-1])}}.MarshalJSON()
}

func (t tallyByID) MarshalJSON() ([]byte, error) {
	byName := counts{}
	for id, n := range t {
		byName[symbols[id]] = n
	}
	return json.Marshal(byName)
}

func (p pricedID) MarshalJSON() ([]byte, error) {
	return json.Marshal(map[string]float64{symbols[p.ID]: p.Price})
}

// Digest only looks for these methods.
func (*symbol) UnmarshalText([]byte) error     { return nil }
func (*boxedID) UnmarshalText([]byte) error    { return nil }
func (*symbolList) UnmarshalJSON([]byte) error { return nil }
func (*symbolBits) UnmarshalJSON([]byte) error { return nil }
func (*tallyByID) UnmarshalJSON([]byte) error  { return nil }
func (*pricedID) UnmarshalJSON([]byte) error   { return nil }

func TestDigestIgnoresTheIDsOfOneProcess(t *testing.T) {
	for name, digest := range map[string]func(id int) uint64{
		"integer":  func(id int) uint64 { return sumOf(t, box[symbol]{symbol(id)}) },
		"key":      func(id int) uint64 { return sumOf(t, map[symbol]int{symbol(id): 1}) },
		"struct":   func(id int) uint64 { return sumOf(t, box[boxedID]{boxedID{id}}) },
		"list":     func(id int) uint64 { return sumOf(t, symbolList{[]int{id}}) },
		"bits":     func(id int) uint64 { return sumOf(t, append(make(symbolBits, id/64), 1<<(id%64))) },
		"map":      func(id int) uint64 { return sumOf(t, tallyByID{id: 2}) },
		"exported": func(id int) uint64 { return sumOf(t, pricedID{id, 2}) },
		"nested":   func(id int) uint64 { return sumOf(t, hidden[[]tallyByID]{[]tallyByID{{id: 1}}}) },
	} {
		digests := map[uint64]bool{}
		for _, earlierNames := range []int{0, 1, 2, 70} {
			typeInfos.Clear() // as in a new process
			symbols = make([]string, earlierNames)
			digests[digest(intern("red"))] = true
		}
		if len(digests) != 1 {
			t.Errorf("%s: equal states have %d digests", name, len(digests))
		}
	}
}

func TestDigestCountsTheIntegersThatAMethodWrites(t *testing.T) {
	symbols = []string{"red"}
	if sumOf(t, tallyByID{0: 1}) == sumOf(t, tallyByID{0: 2}) {
		t.Error("different tallies have one digest")
	}
	if sumOf(t, hidden[counts]{counts{"ann": 5, "bob": 7}}) == sumOf(t, hidden[counts]{counts{"ann": 5, "bob": 8}}) {
		t.Error("different balances have one digest")
	}
}
