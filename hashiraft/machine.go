package hashiraft

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync/atomic"

	"github.com/hashicorp/raft"

	"github.com/copycat-replication/copycat"
)

const (
	magic = "\x89CCFSM\n"
	// A snapshot has plainVersion until the first term begins. Stored snapshots of release 0.11 and older all have it.
	plainVersion = 1
	termVersion  = 2
	// maxBatch is hashicorp/raft's default MaxAppendEntries, which a BatchingFSM may rely on.
	maxBatch = 64
)

// header precedes the FSM's bytes in a snapshot.
type header struct {
	Offset  uint64 // indexes continue after it
	Term    uint64 // of the logs before the first claim
	Applied uint64
	latest  term
}

// logTerm is the term that the next log carries.
func (h header) logTerm() uint64 { return max(h.Term, h.latest.number) }

func (h header) encode() []byte {
	data := append([]byte(magic), plainVersion)
	for _, n := range []uint64{h.Offset, h.Term, h.Applied} {
		data = binary.LittleEndian.AppendUint64(data, n)
	}
	if h.latest.number != 0 {
		data[len(magic)] = termVersion
		data = h.latest.appendTo(data)
	}
	return data
}

func readHeader(from io.Reader) (h header, _ error) {
	start := make([]byte, len(magic)+1)
	switch _, err := io.ReadFull(from, start); {
	case err != nil && err != io.EOF && err != io.ErrUnexpectedEOF:
		return h, err
	case err != nil || string(start[:len(magic)]) != magic:
		return h, ErrWrongKind
	case start[len(magic)] != plainVersion && start[len(magic)] != termVersion:
		return h, fmt.Errorf("%w: FSM snapshot of version %d", copycat.ErrNewerFormat, start[len(magic)])
	}
	var numbers [3]uint64
	err := binary.Read(from, binary.LittleEndian, &numbers)
	h = header{Offset: numbers[0], Term: numbers[1], Applied: numbers[2]}
	if err == nil && start[len(magic)] == termVersion {
		h.latest, err = readTerm(from)
	}
	return h, err
}

func encodeChange(log raft.Log) []byte {
	return slices.Concat(binary.AppendUvarint(nil, uint64(len(log.Extensions))), log.Extensions, log.Data)
}

// decodeChange returns nil for a change that this package has not encoded.
func decodeChange(change []byte) *raft.Log {
	size, n := binary.Uvarint(change)
	if n <= 0 || size > uint64(len(change)-n) {
		return nil
	}
	log, end := &raft.Log{Type: raft.LogCommand}, n+int(size)
	if size > 0 {
		log.Extensions = change[n:end:end]
	}
	if end < len(change) {
		log.Data = change[end:]
	}
	return log
}

// machine adapts an FSM to copycat.StateMachine. Like hashicorp/raft, CopyCat makes one call at a time.
type machine struct {
	fsm           raft.FSM
	requireImport bool
	failOpen      func(error) // keeps Open from waiting while CopyCat retries; has no effect later

	header   header        // zero before the first Capture or Restore
	used     bool          // the FSM has been given a log or a snapshot
	resigned []resignedAt  // see vacancy; no snapshot has them
	applied  atomic.Uint64 // header.Applied, for other goroutines
	terms    termBoard     // header.latest, likewise
	// justImported says that an import has created the structure, and that no change has followed.
	justImported atomic.Bool
	// captureFailed forgives one failure. CopyCat asks again only if it needs the result as the structure's base.
	captureFailed atomic.Bool
}

func (m *machine) Apply(first uint64, changes [][]byte) []any {
	return m.ApplyCommit(copycat.Commit{First: first}, changes)
}

// ApplyCommit returns a future for each change.
func (m *machine) ApplyCommit(c copycat.Commit, changes [][]byte) []any {
	first, logs := m.header.Offset+c.First, make([]*raft.Log, 0, len(changes))
	before := m.header.latest
	m.justImported.Store(false)
	for i, change := range changes {
		// The serial rises after a restore, which the previous term does not.
		nextTerm := max(c.Serial()+uint64(i), m.header.logTerm()+1)
		if t, ok := m.header.latest.after(change, c.Session, nextTerm); ok {
			if t.session == 0 && m.header.latest.session != 0 {
				m.resigned = withResignation(m.resigned, resignedAt{c.Session, c.Time})
			}
			m.header.latest = t // the FSM sees nothing of it
			continue
		}
		m.used, m.header.Applied = true, first+uint64(i)
		if log := decodeChange(change); log != nil {
			log.Index, log.Term, log.AppendedAt = first+uint64(i), m.header.logTerm(), c.Time
			logs = append(logs, log)
		}
	}
	results := make([]any, len(changes))
	for batch := range slices.Chunk(logs, maxBatch) {
		futures := make([]future, len(batch))
		for i, log := range batch {
			futures[i].index = log.Index // before the FSM can change it
		}
		responses := applyBatch(m.fsm, batch)
		for i, f := range futures {
			if len(responses) == len(batch) {
				f.response = responses[i]
			} else {
				f.err = fmt.Errorf("%w: ApplyBatch returned %d responses for %d logs", copycat.ErrNoResult, len(responses), len(batch))
			}
			results[f.index-first] = f
		}
	}
	m.applied.Store(m.header.Applied)
	if m.header.latest != before {
		m.terms.set(m.header.latest, m.resigned)
	}
	return results
}

// OnSession ends the term of a leader whose session has ended.
func (m *machine) OnSession(c copycat.Commit, change copycat.SessionChange) {
	switch {
	case change == copycat.SessionOpened:
	case c.Session == m.header.latest.session:
		m.endTerm()
	case m.header.latest.session == 0:
		m.terms.wake() // a candidate may be waiting for this one
	}
}

// OnEpoch ends the term of the leader that a restored copy names. Its session may never be seen to end.
func (m *machine) OnEpoch(copycat.Commit) { m.endTerm() }

func (m *machine) endTerm() {
	m.header.latest, m.resigned = m.header.latest.ended(), nil
	m.terms.set(m.header.latest, nil)
}

func applyBatch(fsm raft.FSM, logs []*raft.Log) []any {
	if batching, ok := fsm.(raft.BatchingFSM); ok {
		return batching.ApplyBatch(logs)
	}
	responses := make([]any, len(logs))
	for i, log := range logs {
		responses[i] = fsm.Apply(log)
	}
	return responses
}

func (m *machine) Capture() (func(io.Writer) error, error) {
	snapshot, err := m.snapshot()
	if err != nil {
		return nil, m.failedToCapture(explainRefusal(err, m.used))
	}
	h, used := m.header, m.used
	return func(to io.Writer) error {
		defer snapshot.Release()
		s := newSink(to, h)
		if _, err := s.Write(h.encode()); err != nil {
			return err
		}
		if err := snapshot.Persist(s); s.err == nil && (err != nil || s.canceled) {
			return m.failedToCapture(explainRefusal(cmp.Or(err, errCanceled), used))
		}
		if errors.Is(s.err, copycat.ErrBaseTooLarge) {
			return m.failedToCapture(s.err)
		}
		return s.err
	}, nil
}

// ChecksSnapshotKind tells CopyCat that every snapshot is the whole state, and that Restore refuses those of another kind.
func (m *machine) ChecksSnapshotKind() {}

var errCanceled = errors.New("it canceled the snapshot")

// explainRefusal says what to do about an FSM that has no snapshot before its first log.
func explainRefusal(err error, used bool) error {
	if used {
		return err
	}
	return fmt.Errorf("%w; a new structure starts with a snapshot of its first FSM, so make Snapshot and Persist succeed before any log is applied", err)
}

// snapshot also chooses the header, if the result may become the base of a new structure.
func (m *machine) snapshot() (raft.FSMSnapshot, error) {
	if m.used {
		return m.fsm.Snapshot()
	}
	empty := isEmpty(m.fsm)
	snapshot, err := snapshotUnused(m.fsm)
	if err != nil && empty {
		snapshot, err = noState{}, nil
	}
	if err == nil && m.header == (header{}) {
		m.header = firstHeader(empty || isEmpty(snapshot))
	}
	return snapshot, err
}

// noState stands in for the snapshot of an empty FSM that has none.
type noState struct{}

func (noState) Persist(raft.SnapshotSink) error { return nil }
func (noState) Release()                        {}

func (m *machine) Restore(from io.Reader) error {
	h, err := readHeader(from)
	if err == nil && m.requireImport && !h.isImport() {
		err = ErrNotImported
	}
	if err == nil {
		err = m.restore(h, from)
	}
	if err != nil {
		err = fmt.Errorf("restore the FSM: %w", err)
		m.failOpen(err)
		return err
	}
	m.header, m.resigned = h, nil
	m.applied.Store(h.Applied)
	m.justImported.Store(h.isImport() && h.Applied <= h.Offset && h.latest.number == 0)
	m.terms.set(h.latest, nil)
	return nil
}

// restore spares the FSM an initial state that it already has. hashicorp/raft never restores one, and an FSM
// whose empty map decodes as nil would panic afterwards.
func (m *machine) restore(h header, from io.Reader) error {
	if h.isInitial() && !m.used {
		data, err := io.ReadAll(from) // at most as large as a base
		if err != nil || holds(m.fsm, h, data) {
			return err
		}
		from = bytes.NewReader(data)
	}
	m.used = true
	return m.fsm.Restore(io.NopCloser(from))
}

func (m *machine) failedToCapture(err error) error {
	if err = fmt.Errorf("snapshot the FSM: %w", err); m.captureFailed.Swap(true) {
		m.failOpen(err)
	}
	return err
}

// sink is the raft.SnapshotSink that an FSM persists itself to. CopyCat commits it after Persist has returned.
type sink struct {
	to       io.Writer
	id       string
	closed   bool
	canceled bool
	err      error // of a write, which an FSM may overlook
}

func newSink(to io.Writer, h header) *sink {
	return &sink{to: to, id: fmt.Sprintf("%d-%d", h.logTerm(), h.Applied)}
}

func (s *sink) Write(p []byte) (n int, _ error) {
	if s.err == nil {
		n, s.err = s.to.Write(p)
	}
	return n, s.err
}

func (s *sink) ID() string { return s.id }

func (s *sink) Close() error {
	s.closed = true
	return s.err
}

// Cancel does nothing after Close, as with hashicorp/raft's own sinks.
func (s *sink) Cancel() error {
	s.canceled = s.canceled || !s.closed
	return nil
}
