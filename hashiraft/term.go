package hashiraft

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"io"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/copycat-replication/copycat"
)

// maxNameBytes bounds a candidate's ID, and its address.
const maxNameBytes = 1024

// The changes that begin and end a term. They start with a length of extensions that no command can have.
var (
	claimMark   = append(binary.AppendUvarint(nil, math.MaxUint64), 'C')
	resignation = append(binary.AppendUvarint(nil, math.MaxUint64), 'R')
)

// candidate names a process that may lead.
type candidate struct {
	id      raft.ServerID
	address raft.ServerAddress
}

func (c candidate) appendTo(data []byte) []byte {
	for _, name := range []string{string(c.id), string(c.address)} {
		data = append(binary.LittleEndian.AppendUint16(data, uint16(len(name))), name...)
	}
	return data
}

func readCandidate(from io.Reader) (candidate, error) {
	var names [2][]byte
	for i := range names {
		var size uint16
		if err := binary.Read(from, binary.LittleEndian, &size); err != nil {
			return candidate{}, err
		}
		names[i] = make([]byte, size)
		if _, err := io.ReadFull(from, names[i]); err != nil {
			return candidate{}, err
		}
	}
	return candidate{raft.ServerID(names[0]), raft.ServerAddress(names[1])}, nil
}

func (c candidate) claim() []byte { return c.appendTo(slices.Clone(claimMark)) }

// term is the latest term of a structure's leaders. It is part of the replicated state, and zero until the first claim.
type term struct {
	number  uint64
	session copycat.SessionID // of its leader; zero: the term has ended
	leader  candidate
}

func (t term) appendTo(data []byte) []byte {
	data = binary.LittleEndian.AppendUint64(data, t.number)
	data = binary.LittleEndian.AppendUint64(data, uint64(t.session))
	return t.leader.appendTo(data)
}

func readTerm(from io.Reader) (t term, _ error) {
	var numbers [2]uint64
	err := binary.Read(from, binary.LittleEndian, &numbers)
	if err == nil {
		t.leader, err = readCandidate(from)
	}
	if err != nil {
		return term{}, fmt.Errorf("read the leader's term: %w", err)
	}
	t.number, t.session = numbers[0], copycat.SessionID(numbers[1])
	return t, nil
}

// ended returns the term without its leader.
func (t term) ended() term { return term{number: t.number} }

// after returns the term that follows a change of a session, and whether that change is a claim or a resignation.
// A claim succeeds only while nobody leads. It then begins the term with the given number.
func (t term) after(change []byte, session copycat.SessionID, number uint64) (_ term, ok bool) {
	if bytes.Equal(change, resignation) {
		if session == t.session {
			return t.ended(), true
		}
		return t, true
	}
	names, isClaim := bytes.CutPrefix(change, claimMark)
	if !isClaim || t.session != 0 {
		return t, isClaim
	}
	leader, err := readCandidate(bytes.NewReader(names))
	if err != nil {
		return t, true
	}
	return term{number: number, session: session, leader: leader}, true
}

// termBoard shows the state machine's term to other goroutines.
type termBoard struct {
	mu      sync.Mutex
	term    term
	vacancy vacancy       // after term, if that has ended
	changed chan struct{} // nil while nobody waits
}

func (b *termBoard) set(t term, resigned []resignedAt) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if t != b.term {
		b.term, b.vacancy = t, vacancy{since: time.Now(), resigned: resigned}
		b.wakeLocked()
	}
}

// wake closes the channels of watch, although the term has not changed.
func (b *termBoard) wake() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.wakeLocked()
}

func (b *termBoard) wakeLocked() {
	if b.changed != nil {
		close(b.changed)
		b.changed = nil
	}
}

func (b *termBoard) latestVacancy() vacancy {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.vacancy
}

func (b *termBoard) get() term {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.term
}

// watch returns the term, and a channel that is closed when it changes, or by wake.
func (b *termBoard) watch() (term, <-chan struct{}) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.changed == nil {
		b.changed = make(chan struct{})
	}
	return b.term, b.changed
}
