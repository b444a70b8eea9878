//go:build system

package encryption

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/grouppb"
	"github.com/copycat-replication/copycat/internal/node"
	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/internal/testing/nodetest"
)

func subscribeList(t testing.TB, cc copycat.CopyCat, s *copycat.ID) *nodetest.List {
	return must(nodetest.Subscribe(t, cc.SubscribeToDataStructureWithStringID, s.String(), nil))(t)
}

func TestKeyErrorsEndOneSubscriber(t *testing.T) {
	c, ctx := startCluster(t, 2, 0), within(t)
	ring, s := keyring(t, 1), copycat.NamedID("journal")
	j := must(journals.Subscribe(ctx, c.Nodes[0], s, copycat.WithKeyring(ring)))(t)
	write(t, j, 2)
	wrong := must(copycat.NewKeyring(1, secret(9)))(t)
	for _, n := range c.Nodes {
		wantKeyError(t, failure(t, n, s), copycat.ErrKeyMissing)
		wantKeyError(t, failure(t, n, s, copycat.WithKeyring(keyring(t, 2))), copycat.ErrKeyMissing)
		wantKeyError(t, failure(t, n, s, copycat.WithKeyring(wrong)), copycat.ErrWrongKey)

		propose, commits, errs, _, err := n.SubscribeToDataStructure(s, func() ([]byte, error) { return []byte(marker), nil })
		check(t, err)
		propose <- []byte(marker)
		for commit := range commits {
			t.Errorf("a subscriber without a key got %q", commit)
		}
		for e := range errs {
			err = errors.Join(err, e)
		}
		wantKeyError(t, err, copycat.ErrKeyMissing)
	}
	write(t, j, 1)
	wantChanges(t, j, 3)

	plain := copycat.NamedID("plain")
	counter := must(c.Nodes[0].Subscribe(plain, new(nodetest.Counter)))(t)
	check(t, counter.ReadBarrier(ctx))
	must(counter.Session(ctx))(t)
	wantKeyError(t, failure(t, c.encrypted(1, ring), plain), copycat.ErrNotEncrypted)

	// A re-created structure decides anew, either way.
	for _, id := range []*copycat.ID{s, plain} {
		check(t, c.Nodes[0].DeleteDataStructure(ctx, id))
		check(t, c.Nodes[0].CreateDataStructure(ctx, id))
		c.awaitStatus(0, id, func(st copycat.StructureStatus) bool { return !st.Deleted && st.Leader != "" })
	}
	wantChanges(t, must(journals.Subscribe(ctx, c.encrypted(0, wrong), plain))(t), 0)
	must(must(c.Nodes[0].Subscribe(s, new(nodetest.Counter)))(t).Session(ctx))(t)
	c.wantNoMarker()
}

func TestRaceOfFirstSubscribers(t *testing.T) {
	c, ctx := startCluster(t, 2, 0), within(t)
	ring := keyring(t, 1)
	var races sync.WaitGroup
	lost := make([]bool, 8)
	for i := range lost {
		s := copycat.NamedID(fmt.Sprint("race", i))
		check(t, c.Nodes[0].CreateDataStructure(ctx, s))
		var keyed error
		done := make(chan struct{})
		races.Go(func() {
			defer close(done)
			keyed = failure(t, c.Nodes[i%2], s, copycat.WithKeyring(ring))
		})
		races.Go(func() {
			if i >= 4 { // these begin when the level has been raised, or later
				await(t, func() error {
					if st, _ := c.Nodes[i%2].DataStructureStatus(s); st.Applied < 2 {
						return errors.New("nothing is committed")
					}
					return nil
				})
			}
			text := fmt.Sprint("plaintext of race ", i)
			j, plain := copycat.TypedMachine[[]string, string, int]{Initial: func() []string { return []string{text} }, Apply: journals.Apply}.Subscribe(ctx, c.Nodes[i/2%2], s)
			if plain == nil {
				_, plain = j.Propose(ctx, text)
			}
			<-done
			lost[i] = keyed == nil && errors.Is(plain, copycat.ErrKeyMissing)
			if won := plain == nil && errors.Is(keyed, copycat.ErrNotEncrypted); !won && !lost[i] {
				t.Errorf("race %d needs one winner: with a key %v, without %v", i, keyed, plain)
			}
		})
	}
	races.Wait()
	c.wantNoMarker()
	for i := range lost {
		if places := c.find(fmt.Sprint("plaintext of race ", i)); lost[i] == (len(places) > 0) {
			t.Errorf("race %d: the subscriber without a key has lost: %t, and its data is in %v", i, lost[i], places)
		}
	}
}

func TestStorageNodeVotesAndRepairs(t *testing.T) {
	long.Only(t)
	c, ctx := startCluster(t, 3, 8), within(t)
	ring, s := keyring(t, 1), copycat.NamedID("journal")
	j := must(journals.Subscribe(ctx, c.encrypted(0, ring), s))(t)
	write(t, j, 1)
	check(t, c.Nodes[0].WaitHealthy(ctx))
	c.Nodes[1].Shutdown()
	write(t, j, 20) // with the vote of node 2
	c.awaitStatus(2, s, func(st copycat.StructureStatus) bool { return st.Snapshot >= 8 && st.Commits == 21 })
	c.Nodes[0].Shutdown()
	c.Start(1)
	j = must(journals.Subscribe(ctx, c.encrypted(1, ring), s))(t)
	wantChanges(t, j, 21)
	c.awaitStatus(1, s, hasSnapshot) // only node 2 had one
	c.wantNoMarker()
}

func TestRotation(t *testing.T) {
	long.Only(t)
	c, ctx := startCluster(t, 3, 0), within(t)
	ring, late, s, channels := keyring(t, 1), keyring(t, 1), copycat.NamedID("journal"), copycat.NamedID("list")
	j := must(journals.Subscribe(ctx, c.encrypted(0, ring), s))(t)
	behind := must(journals.Subscribe(ctx, c.encrypted(1, late), s))(t)
	list := subscribeList(t, c.encrypted(0, ring), channels)
	list.Propose <- []byte(marker)
	list.WaitFor(1)
	write(t, j, 3)
	check(t, c.Nodes[0].WaitHealthy(ctx))
	away := c.Nodes[2].Status().NodeID
	c.Nodes[2].Shutdown()

	var writers sync.WaitGroup
	for range 4 {
		writers.Go(func() { write(t, j, 25) })
	}
	check(t, errors.Join(ring.Add(2, secret(2)), ring.Force(2))) // late lacks it
	writers.Wait()
	c.awaitStatus(0, s, func(st copycat.StructureStatus) bool {
		return st.Key == 2 && slices.Equal(st.OldKeys, []copycat.KeyID{1}) && slices.Equal(st.OldKeysOn, []string{away})
	})
	wantKeyError(t, behind.ReadBarrier(ctx), copycat.ErrKeyMissing)

	c.Start(2)
	for n := range c.Nodes {
		c.awaitStatus(n, s, hasOnlyKey(2))
		c.awaitStatus(n, channels, hasOnlyKey(2))
	}
	check(t, ring.Remove(1))
	write(t, j, 1)
	for n := range c.Nodes {
		wantChanges(t, must(journals.Subscribe(ctx, c.encrypted(n, keyring(t, 2)), s))(t), 104)
		subscribeList(t, c.encrypted(n, keyring(t, 2)), channels).WaitFor(1)
	}

	// A keyring whose primary key is still the old one does not rotate back, and a quiesced group rotates too.
	check(t, late.Add(2, secret(2)))
	stale := must(journals.Subscribe(ctx, c.encrypted(1, late), s))(t)
	write(t, stale, 1)
	c.awaitStatus(1, s, func(st copycat.StructureStatus) bool { return st.Quiet && hasOnlyKey(2)(st) })
	check(t, errors.Join(late.Add(3, secret(3)), late.Force(3)))
	c.awaitStatus(1, s, hasOnlyKey(3))
	wantChanges(t, stale, 105)
	c.wantNoMarker()
}

func TestTamperingEndsTheSubscriber(t *testing.T) {
	c, ctx := startCluster(t, 1, 0), within(t)
	ring := keyring(t, 1)
	cc, n := c.encrypted(0, ring), must(node.Of(c.Nodes[0]))(t)
	inLog, inSnapshot := copycat.NamedID("log"), copycat.NamedID("snapshot")
	write(t, must(journals.Subscribe(ctx, cc, inLog))(t), 1)
	state := fmt.Sprintf("typed/1\n[%q]", marker)
	check(t, copycat.CreateFromSnapshot(ctx, cc, inSnapshot, strings.NewReader(state), int64(len(state))))
	wantChanges(t, must(journals.Subscribe(ctx, cc, inSnapshot))(t), 0)

	defer context.AfterFunc(ctx, cc.Shutdown)()                               // ends a subscriber that has noticed nothing
	flip := func(data []byte) []byte { data[len(data)-36] ^= 1; return data } // in the ciphertext that ends an export
	for i, tc := range []struct {
		original *copycat.ID
		alter    func(export []byte) []byte // the import computes new checksums
	}{
		{inLog, flip},
		{inSnapshot, flip},
		{inSnapshot, func(data []byte) []byte { return emptySnapshot(t, data) }},
	} {
		original := tc.original
		x := must(n.Host().Export(ctx, must(n.Catalog().Locate(ctx, *original))(t).Group(), nil, nil))(t)
		data := tc.alter(must(io.ReadAll(x))(t))
		check(t, x.Close())
		altered := copycat.NamedID(fmt.Sprint("altered ", i))
		check(t, n.Structures().Adopt(ctx, bytes.NewReader(data), altered))
		wantKeyError(t, failure(t, cc, altered), copycat.ErrTampered)

		_, commits, errs, consume, err := cc.SubscribeToDataStructure(altered, func() ([]byte, error) { return nil, nil })
		check(t, err)
		for commit := range commits {
			if commit != nil {
				t.Errorf("got the altered change %q", commit)
			} else if loaded, err := consume(); err == nil && original == inSnapshot {
				t.Errorf("got the altered snapshot %q", loaded)
			}
		}
		wantKeyError(t, <-errs, copycat.ErrTampered)
	}
	c.wantNoMarker()
}

// emptySnapshot truncates the snapshot that ends an export to no bytes.
func emptySnapshot(t testing.TB, export []byte) []byte {
	var head grouppb.ExportHead
	end := 4 + int(binary.LittleEndian.Uint32(export))
	check(t, head.Unmarshal(export[4:end]))
	log := export[end : len(export)-int(head.SnapshotBytes)]
	head.SnapshotBytes = 0
	data := must(head.Marshal())(t)
	return slices.Concat(binary.LittleEndian.AppendUint32(nil, uint32(len(data))), data, log)
}

// rewrapping hides the options of SubscribeWith from the node.
type rewrapping struct{ copycat.CopyCat }

func (r rewrapping) Subscribe(s *copycat.ID, m copycat.StateMachine) (*copycat.Subscription, error) {
	return r.CopyCat.Subscribe(s, struct{ copycat.StateMachine }{m})
}

// A program may use the result of Encrypted as the key of a map.
func TestEncryptedNodesAreComparable(t *testing.T) {
	c, ring := startCluster(t, 1, 0), keyring(t, 1)
	first, again, other := c.encrypted(0, ring), c.encrypted(0, ring), c.encrypted(0, keyring(t, 2))
	if first != again || first == other {
		t.Errorf("equal with the same keyring: %t, with another: %t", first == again, first == other)
	}
}

func TestMistakesLeakNothing(t *testing.T) {
	c, ctx := startCluster(t, 1, 0), within(t)
	ring, s := keyring(t, 1), copycat.NamedID("journal")
	for _, bad := range []*copycat.Keyring{nil, new(copycat.Keyring)} {
		_, err := copycat.Encrypted(c.Nodes[0], bad)
		if other := failure(t, c.Nodes[0], s, copycat.WithKeyring(bad)); !errors.Is(err, copycat.ErrInvalidKey) || !errors.Is(other, copycat.ErrInvalidKey) {
			t.Errorf("%v: got %v and %v, want ErrInvalidKey", bad, err, other)
		}
	}
	if err := failure(t, rewrapping{c.Nodes[0]}, copycat.NamedID("wrapped"), copycat.WithKeyring(ring)); !errors.Is(err, errors.ErrUnsupported) {
		t.Errorf("a lost keyring: got %v", err)
	}
	panicking := copycat.TypedMachine[int, string, int]{Apply: func(_ *int, change string, _ copycat.Commit) int { panic(change) }}
	if _, err := must(panicking.Subscribe(ctx, c.encrypted(0, ring), s))(t).Propose(ctx, marker); !strings.Contains(fmt.Sprint(err), marker) {
		t.Errorf("the subscriber itself lacks the details: %v", err)
	}
	await(t, func() error {
		if !strings.Contains(fmt.Sprint(c.Nodes[0].Status().Conditions), "only its subscriber") {
			return errors.New("no condition reports the panic")
		}
		return nil
	})
	c.wantNoMarker()
}
