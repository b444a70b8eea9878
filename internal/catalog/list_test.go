package catalog

import (
	"encoding/binary"
	"testing"

	"github.com/copycat-replication/copycat/id"
)

func TestListPageCostsAPage(t *testing.T) {
	numbered := func(i int) (s id.Structure) {
		binary.BigEndian.PutUint32(s[:], uint32(i))
		return s
	}
	allocations := func(records int) float64 {
		m := NewMachine()
		for i := range records {
			m.put(Record{Structure: numbered(records - i), Incarnation: id.Incarnation{Birth: 1}})
		}
		m.put(Record{Structure: numbered(5), Incarnation: id.Incarnation{Birth: 1}, Deleted: 2})
		if last, more := m.list(numbered(records-2), 2); len(last) != 2 || more {
			t.Errorf("the last page has %d records, more: %t", len(last), more)
		}
		return testing.AllocsPerRun(10, func() {
			if out, more := m.list(numbered(3), 2); len(out) != 2 || out[0].Structure != numbered(4) || out[1].Structure != numbered(6) || !more {
				t.Fatalf("got %v, more: %t", out, more)
			}
		})
	}
	if few, many := allocations(10), allocations(10_000); many > few {
		t.Errorf("a page takes %v allocations among 10 records, and %v among 10,000", few, many)
	}
}
