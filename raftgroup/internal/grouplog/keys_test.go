package grouplog

import (
	"bytes"
	"errors"
	"math/rand/v2"
	"slices"
	"testing"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/copycat-replication/copycat/internal/crypt"
	"github.com/copycat-replication/copycat/internal/grouppb"
	"github.com/copycat-replication/copycat/raftgroup/api"
)

// keyedLog is a group at level 2, read by a subscriber with keys 1 and 2.
type keyedLog struct {
	*testing.T
	Cursor
	keys   [3]crypt.Key // by ID
	random crypt.Random
}

func newKeyedLog(t *testing.T) *keyedLog {
	t.Parallel()
	source := rand.NewChaCha8([32]byte{})
	l := &keyedLog{T: t, Cursor: Cursor{State: newTestState()}, random: func(p []byte) error { _, err := source.Read(p); return err }}
	ring, err := api.NewKeyring(1, bytes.Repeat([]byte{1}, 32))
	l.must(err)
	l.keys[1], err = crypt.NewKey(ring, l.random)
	l.must(errors.Join(err, ring.Add(2, bytes.Repeat([]byte{2}, 32)), ring.Use(2)))
	l.keys[2], err = l.keys[1].Successor(ring)
	l.must(err)
	l.Cipher, l.State.Level = NewCipher(ring, false), Level2
	return l
}

func (l *keyedLog) must(err error) {
	l.Helper()
	if err != nil {
		l.Fatal(err)
	}
}

func (l *keyedLog) entry(data []byte) *raftpb.Entry {
	StampVerified(data, 1)
	return &raftpb.Entry{Type: raftpb.EntryNormal.Enum(), Term: new(uint64(1)), Index: new(l.State.Index + 1), Data: data}
}

// record applies a record as a replica does, and passes the state through its encoding.
func (l *keyedLog) record(kind Kind, body Record) (ok bool) {
	l.Helper()
	o, err := l.State.Apply(l.entry(EncodeRecord(kind, body)))
	l.must(err)
	l.State, err = l.State.Clone()
	l.must(err)
	return o.OK
}

func (l *keyedLog) use(k crypt.Key) bool { return l.record(KindKey, &grouppb.UseKey{Key: k.Encode()}) }

func (l *keyedLog) open(keyed bool) bool {
	node := nodeN(1)
	return l.record(KindSessionOpen, &grouppb.SessionOpen{Nonce: nonceOf(byte(l.State.Index + 1)), Node: node[:], Keyed: keyed})
}

// begin encrypts the group, and gives it a base and the sessions 2 and 3.
func (l *keyedLog) begin() {
	base, err := l.Cipher.SealBase(l.keys[1], []byte("base"), l.random)
	if l.must(err); !l.use(l.keys[1]) || !l.open(true) || !l.open(true) || l.use(l.keys[2]) {
		l.Fatal("the first key and two sessions must count, and no rotation before the base")
	}
	if d, err := l.Apply(l.entry(EncodeRecord(KindBase, &grouppb.Base{Session: 2, Data: base}))); err != nil || string(d.Base) != "base" {
		l.Fatalf("base %q, %v", d.Base, err)
	}
}

func (l *keyedLog) sealed(key int, first uint64, items ...Item) []byte {
	data := EncodeBatch(nil, 2, first, 0, items)
	b, err := DecodeBatch(data)
	l.must(err)
	data, err = l.Cipher.SealBatch(l.keys[key], data, &b, l.random)
	l.must(err)
	return data
}

func (l *keyedLog) delivers(data []byte, want string) {
	l.Helper()
	if d, err := l.Apply(l.entry(data)); err != nil || string(bytes.Join(d.Payloads, []byte(","))) != want {
		l.Fatalf("got %q, %v; want %q", d.Payloads, err, want)
	}
}

var itemA, itemBC = Item{Payload: []byte("a")}, Item{Payload: []byte("bc")}

func TestKeyKeepsPlainSessionsOut(t *testing.T) {
	l := newKeyedLog(t)
	other := l.keys[1]
	other.Salt[0]++
	if !l.use(l.keys[1]) || l.open(false) || l.use(other) {
		t.Error("only the first key must count")
	}
}

func TestPlainSessionKeepsKeysOut(t *testing.T) {
	l := newKeyedLog(t)
	if l.open(true) || !l.open(false) || l.use(l.keys[1]) || !l.record(KindSessionClose, &grouppb.SessionClose{Session: 2}) || l.use(l.keys[1]) {
		t.Error("a key must not count after a session, whose base may still be in flight")
	}
	if _, err := l.Apply(l.entry(EncodeRecord(KindBase, &grouppb.Base{Data: []byte("plain")}))); !errors.Is(err, api.ErrNotEncrypted) {
		t.Errorf("a subscriber with a keyring: %v", err)
	}
}

// Without sessions a state is not plain yet, whatever follows it.
func TestKeyedSubscriberLoadsNoPlaintext(t *testing.T) {
	l := newKeyedLog(t)
	if _, _, err := l.Cipher.OpenSnapshot(l.State, bytes.NewReader([]byte("plain")), 5); !errors.Is(err, api.ErrNotEncrypted) {
		t.Errorf("a snapshot: %v", err)
	}
	if _, err := l.Apply(l.entry(EncodeRecord(KindBase, &grouppb.Base{Data: []byte("plain")}))); !errors.Is(err, api.ErrNotEncrypted) {
		t.Errorf("a base: %v", err)
	}
}

func TestRelayProposesOnlyUnderTheActiveKey(t *testing.T) {
	l := newKeyedLog(t)
	l.begin()
	relayed := func(change []byte) ([]byte, error) {
		data := EncodeBatch(nil, 2, 1, 0, []Item{{Payload: change}})
		b, err := DecodeBatch(data)
		l.must(err)
		return NewCipher(nil, true).SealBatch(l.keys[1], data, &b, nil)
	}
	if _, err := relayed(bytes.Repeat([]byte("plain"), 20)); err == nil {
		t.Error("the relay passes plaintext on")
	}
	change, err := l.Cipher.SealRelayed(l.keys[1], 2, []byte("a"), l.random)
	l.must(err)
	data, err := relayed(change)
	l.must(err)
	l.delivers(data, "a")
}

func TestOnlyTheActiveKeyCounts(t *testing.T) {
	l := newKeyedLog(t)
	l.begin()
	for _, data := range [][]byte{EncodeBatch(nil, 2, 1, 0, []Item{itemA}), l.sealed(2, 1, itemA)} {
		if _, err := l.Apply(l.entry(data)); !errors.Is(err, api.ErrTampered) {
			t.Errorf("a subscriber passes a batch that none could have proposed: %v", err)
		}
		if o, err := l.State.Apply(l.entry(data)); err != nil || o.Verdict == VerdictCounts {
			t.Errorf("a replica counts it: %v", err)
		}
	}
	l.delivers(l.sealed(1, 1, itemA), "a")
	l.delivers(l.sealed(1, 1, itemA, Item{void: true}, itemBC, Item{}), "bc,") // the first is a duplicate
	if !l.use(l.keys[2]) || l.use(l.keys[1]) || !l.State.SnapshotDue() {
		t.Fatal("a rotation must go forward only, and make a snapshot due")
	}
	l.delivers(l.sealed(1, 5, itemA), "")
	l.delivers(l.sealed(2, 5, itemBC), "bc")
}

func TestCursorStopsAtAlteredBatches(t *testing.T) {
	l := newKeyedLog(t)
	l.begin()
	good, at := l.sealed(1, 1, itemA, itemBC), l.State.Index
	for what, alter := range map[string]func([]byte){
		"another session": func(data []byte) { data[12] = 3 },
		"another number":  func(data []byte) { data[20] = 2 },
		"other lengths":   func(data []byte) { data[36], data[40] = 2, 1 },
		"another payload": func(data []byte) { data[44] ^= 1 },
		"a later key":     func(data []byte) { data[len(data)-1] ^= 1 },
		"key zero":        func(data []byte) { data[len(data)-4] ^= 1 },
	} {
		data := slices.Clone(good)
		alter(data)
		if _, err := l.Apply(l.entry(data)); !errors.Is(err, api.ErrTampered) || l.State.Index != at {
			t.Fatalf("%s: %v at index %d", what, err, l.State.Index)
		}
	}
	l.delivers(good, "a,bc")
}

func TestOldKeyStaysUntilAllReplicasReleaseIt(t *testing.T) {
	l := newKeyedLog(t)
	l.begin()
	l.use(l.keys[2])
	node := nodeN(9)
	intent := &grouppb.ReplicaIntent{Nonce: nonceOf(9), Node: node[:], Level: uint32(Level2)}
	l.record(KindReplicaIntent, intent)
	for r := range l.State.Members {
		if l.record(KindKeyRelease, &grouppb.ReleaseKeys{Replica: uint64(r), Key: 1}) || !l.record(KindKeyRelease, &grouppb.ReleaseKeys{Replica: uint64(r), Key: 2}) {
			t.Fatal("a release must name the active key")
		}
	}
	if st := l.State.KeyStatus(); !slices.Equal(st.Old, []api.KeyID{1}) {
		t.Errorf("while a replica joins: %+v", st)
	}
	if fork, err := (Fork{Original: l.State, Node: node}).Base(); err != nil || !fork.Encryption.Awaits(1) {
		t.Errorf("a restored replica has inherited a release: %v", err)
	}
	l.record(KindIntentAbandon, &grouppb.IntentAbandon{Replica: uint64(l.State.Intents[0].Replica)})
	if st := l.State.KeyStatus(); st.Active != 2 || len(st.Old)+len(st.Waiting) > 0 {
		t.Errorf("at the end: %+v", st)
	}
}
