package catalog

import (
	"context"
	"fmt"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/catalog/catalogpb"
)

// page bounds the records in one answer: some hundred kilobytes.
const page = 1000

// List returns the records of all structures that live, in the order of their
// IDs: as of a moment after it was called, or a little later. It needs the
// catalog's quorum, and waits for it until ctx ends (ErrCatalogUnavailable).
// Its cost is one command, and memory for all records.
func (s *Service) List(ctx context.Context) ([]Record, error) {
	records, _, err := s.ListAsOf(ctx, 0)
	return records, err
}

// ListAsOf is List as of a catalog index or a later one, which costs no command. If index is zero, it commits one
// as List does, and returns that command's index.
func (s *Service) ListAsOf(ctx context.Context, index uint64) (out []Record, asOf uint64, _ error) {
	if index == 0 {
		now, err := s.command(ctx, barrierCommand{})
		if err != nil {
			return nil, 0, fmt.Errorf("list: %w", err)
		}
		index = now.Index
	}
	return s.listFrom(ctx, index)
}

// ListStale is List from any copy of the catalog, which may be behind. It commits nothing, and needs no quorum.
func (s *Service) ListStale(ctx context.Context) ([]Record, error) {
	records, _, err := s.listFrom(ctx, 0)
	return records, err
}

func (s *Service) listFrom(ctx context.Context, index uint64) (out []Record, asOf uint64, _ error) {
	for after := []byte(nil); ; {
		records, last, err := s.list(ctx, index, after)
		if err != nil {
			return nil, 0, fmt.Errorf("list: %w", err)
		}
		out = append(out, records...)
		if len(last) == 0 {
			return out, index, nil
		}
		after = last
	}
}

// list asks a holder that has reached an index for one page.
func (cl *client) list(ctx context.Context, index uint64, after []byte) (records []Record, last []byte, err error) {
	m, err := ask(ctx, cl, func(ctx context.Context, node id.Node) (*catalogpb.ListResponse, error) {
		req := &catalogpb.ListRequest{Index: index, After: after}
		if node == cl.cfg.Node {
			return cl.follower.listHere(req)
		}
		m := new(catalogpb.ListResponse)
		return m, cl.call(ctx, node, methodList, req, m)
	})
	if err != nil {
		return nil, nil, err
	}
	for _, r := range m.Records {
		rec, err := decodeRecord(r)
		if err != nil {
			return nil, nil, err
		}
		records = append(records, rec)
	}
	return records, m.Last, nil
}

// listHere reads a page off the machine here.
func (f *follower) listHere(req *catalogpb.ListRequest) (*catalogpb.ListResponse, error) {
	if !f.follows() {
		return nil, errNotHolder
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.machine.Index() < req.Index {
		return nil, fmt.Errorf("%w: this replica of the catalog is at %d, asked as of %d", errAgain, f.machine.Index(), req.Index)
	}
	var after id.Structure
	copy(after[:], req.After)
	records, more := f.machine.list(after, page)
	m := new(catalogpb.ListResponse)
	for _, r := range records {
		m.Records = append(m.Records, r.encode())
	}
	if more {
		last := records[len(records)-1].Structure
		m.Last = last[:]
	}
	return m, nil
}

// list returns up to n records of structures that live, behind one, in order.
func (m *Machine) list(after id.Structure, n int) (out []Record, more bool) {
	m.sorted.AscendGreaterOrEqual(after, func(s id.Structure) bool {
		if more = s != after && len(out) == n; s != after && !more {
			out = append(out, m.living[s])
		}
		return !more
	})
	return out, more
}

// Living returns the records of all structures that are not deleted, ordered by ID.
func (m *Machine) Living() []Record {
	all, _ := m.list(id.Structure{}, len(m.living))
	return all
}
