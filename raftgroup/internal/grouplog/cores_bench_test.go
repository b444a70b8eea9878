package grouplog

import (
	"runtime"
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"
)

func benchItems(n, size int) []Item {
	list := make([]Item, n)
	for i := range list {
		list[i].Payload = make([]byte, size)
	}
	return list
}

func BenchmarkEncodeBatch128x64(b *testing.B) {
	list := benchItems(64, 128)
	b.ReportAllocs()
	b.SetBytes(64 * 128)
	for b.Loop() {
		EncodeBatch(nil, 1, 1, 0, list)
	}
}

func BenchmarkApplyBatch128x64(b *testing.B) {
	s, log := newTestState(), newMemLog()
	mustApply(b, s, log.add(openRecord(b, 1, nodeN(1), 1)))
	data := EncodeBatch(nil, 1, 1, 0, benchItems(64, 128))
	e := &raftpb.Entry{Term: new(uint64(1)), Index: new(uint64(0)), Type: raftpb.EntryNormal.Enum(), Data: data}
	b.ReportAllocs()
	b.SetBytes(64 * 128)
	for b.Loop() {
		*e.Index = s.Index + 1
		s.Sessions.Live[1].Last = 0
		if o := mustApply(b, s, e); o.Verdict != VerdictCounts {
			b.Fatal(o.Verdict)
		}
	}
}

// endless is a log of one batch, again and again.
type endless struct{ list []*raftpb.Entry }

func (l *endless) ReadEntries(lo, hi, _ uint64) ([]*raftpb.Entry, error) {
	n := min(hi-lo, uint64(len(l.list)))
	for i := range n {
		*l.list[i].Index = lo + i
	}
	return append([]*raftpb.Entry(nil), l.list[:n]...), nil
}

func BenchmarkCursorNext128x64(b *testing.B) {
	log := newMemLog()
	c := &Cursor{State: newTestState()}
	mustApply(b, c.State, log.add(openRecord(b, 1, nodeN(1), 1)))
	data := EncodeBatch(nil, 1, 1, 0, benchItems(64, 128))
	l := &endless{}
	for range 100 {
		l.list = append(l.list, &raftpb.Entry{Term: new(uint64(1)), Index: new(uint64(0)), Type: raftpb.EntryNormal.Enum(), Data: data})
	}
	b.ReportAllocs()
	b.SetBytes(64 * 128)
	for b.Loop() {
		c.State.Sessions.Live[1].Last = 0
		d, _, err := c.Next(l, 1<<62)
		if err != nil || len(d.Payloads) != 64 {
			b.Fatal(err, len(d.Payloads))
		}
	}
}

// One batch of 64 through a proposer: add, pack, settle.
func BenchmarkProposerCycle128x64(b *testing.B) {
	p, payload := proposerWith(0, 0), make([]byte, 128)
	settled := 0
	settle := func(Settlement) { settled++ }
	b.ReportAllocs()
	b.SetBytes(64 * 128)
	for b.Loop() {
		for range 64 {
			p.Add(Proposal{Payload: payload}, time.Time{})
		}
		data, n := p.Next(nil, 192<<10)
		p.Accepted(n, t0)
		batch, err := DecodeBatch(data)
		if err != nil {
			b.Fatal(err)
		}
		p.Counted(&batch, batch.First, t0, settle)
	}
	if settled != b.N*64 {
		b.Fatal(settled)
	}
}

// A tick over a window that is full of proposals with deadlines.
func BenchmarkProposerTick(b *testing.B) {
	p := proposerWith(0, 0)
	for range 100_000 {
		p.Add(Proposal{Payload: nil}, t0.Add(time.Hour))
	}
	b.ReportAllocs()
	for b.Loop() {
		p.Tick(t0)
	}
}

func BenchmarkStateClone(b *testing.B) {
	s, log := newTestState(), newMemLog()
	s.Options.MaxSessions = 4096
	for i := range 1000 {
		mustApply(b, s, log.add(openRecord(b, 1, nodeN(i), 1)))
	}
	b.ReportAllocs()
	for b.Loop() {
		cutState(b, s)
	}
}

// BenchmarkCopyPayloads copies out a full batch, as each subscription does under load.
func BenchmarkCopyPayloads(b *testing.B) {
	const count, size = 1536, 128
	batch, err := DecodeBatch(EncodeBatch(nil, 1, 1, 0, benchItems(count, size)))
	if err != nil {
		b.Fatal(err)
	}
	heap := make([]byte, 64<<20) // so that garbage is collected as seldom as in a node
	var out [][]byte
	b.ReportAllocs()
	b.SetBytes(count * size)
	for b.Loop() {
		out = CopyPayloads(out[:0], &batch, 1)
	}
	runtime.KeepAlive(heap)
}
