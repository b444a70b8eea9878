package copycatbolt

import (
	"bytes"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/copycattest"
	"github.com/copycat-replication/copycat/internal/testing/virtual"
)

const goldenSession = 7

// goldenEnvelopes has every kind of envelope, span and write. They apply in order to an empty database.
func goldenEnvelopes(t *testing.T) (envelopes []envelope) {
	s, a, b := emptyCopy(t), []byte("a"), []byte("b")
	add := func(e envelope) {
		e.setSession(goldenSession)
		envelopes = append(envelopes, e)
		applyEnvelope(t, s, uint64(len(envelopes)), e)
	}
	add(encodeChange(1, []byte(`{"Key":"a","Value":"1"}`)))
	add(encodeChange(1, []byte(`{"Key":"b","Value":"2"}`)))
	attempt, err := (&updater{db: databaseOf(s), write: func(tx *Tx) error {
		items := tx.Bucket(itemsBucket)
		items.Cursor().First()
		items.Cursor().Last()
		items.FillPercent = 0.9
		_, err := items.NextSequence()
		moved, movedErr := tx.CreateBucket(a)
		_, deletedErr := tx.CreateBucket(b)
		return errors.Join(err, movedErr, deletedErr, moved.Put(a, nil), items.Delete(a), tx.MoveBucket(a, nil, items), tx.DeleteBucket(b),
			tx.root.write(write{operation: opSetVersion, number: 1}))
	}}).run()
	check(t, errors.Join(err, attempt.err))
	c := claim{id: 300, turn: 1500 * time.Millisecond, exclusive: true, reads: attempt.reads}
	add(encodeClaim(c))
	add(encodeUpdate(c, attempt.sum, attempt.writes))
	return envelopes
}

func tryEnvelope(t *testing.T, s *store, first uint64, data []byte) (*outcome, error) {
	changes := entryOf(t, first, data)
	changes[0].commit.Session = goldenSession
	err := s.applyAll(changes, (&dispatcher{program: adapt(t, applyOp), version: 1, queue: &claimQueue{}}).apply)
	return changes[0].outcome, err
}

func applyEnvelope(t *testing.T, s *store, first uint64, data []byte) {
	t.Helper()
	o, err := tryEnvelope(t, s, first, data)
	check(t, err)
	check(t, o.rejection)
}

// The file has one envelope on each line, as logs store them. The test writes it if it is missing.
func TestGoldenEnvelopes(t *testing.T) {
	const path = "testdata/envelopes-1.hex"
	var lines strings.Builder
	for _, e := range goldenEnvelopes(t) {
		lines.WriteString(hex.EncodeToString(e) + "\n")
	}
	if !exists(path) {
		check(t, os.WriteFile(path, []byte(lines.String()), 0o644))
	}
	golden := string(readFile(t, path))
	if lines.String() != golden {
		t.Errorf("the encoding has changed to\n%s", &lines)
	}
	s := emptyCopy(t)
	for i, line := range strings.Fields(golden) {
		data, err := hex.DecodeString(line)
		check(t, err)
		applyEnvelope(t, s, uint64(i+1), data)
	}
	if content, _ := inspectFile(t, s); content != "items#3{a#0{a=} b=2}" || versionOf(t, databaseOf(s)) != 1 {
		t.Errorf("the envelopes have left %q", content)
	}
}

func TestNewerOrMalformedEnvelopeStopsTheCopy(t *testing.T) {
	const head = len(envelopeMark) + 8
	envelopes := goldenEnvelopes(t)
	claim, update := envelopes[2], envelopes[3]
	bad := [][]byte{append(slices.Clone(update), byte(lastOperation+1), 0, 0, 0, 0), update[:len(update)-1]}
	for length := head; length < len(claim); length++ {
		bad = append(bad, claim[:length])
	}
	for _, at := range []int{head, head + 1} { // the format and the kind
		bad = append(bad, slices.Concat(update[:at], []byte{9}, update[at+1:]))
	}
	withoutReads := slices.Concat(claim[:head+2], []byte{0, 0, 0, 0})
	bad = append(bad, binary.AppendUvarint(withoutReads, 1<<60)) // a count of buckets that no memory could hold
	s := emptyCopy(t)
	for _, data := range bad {
		_, err := tryEnvelope(t, s, 1, data)
		wantError(t, err, ErrUnknownChange)
	}
}

func TestAnyBytesReachApply(t *testing.T) {
	copycattest.Simulate(t, 1, func(t *testing.T, c *copycattest.Simulation) {
		db := openWith(t, c.Node(0), tempPath(t), func(_ *Tx, change []byte, _ copycat.Commit) ([]byte, error) { return change, nil })
		sub := db.replica.subscription.Load()
		session, err := sub.Session(t.Context())
		check(t, err)
		ownSession, otherSession := encodeClaim(claim{}), encodeClaim(claim{})
		ownSession.setSession(session.ID())
		otherSession.setSession(session.ID() + 1)
		for _, data := range [][]byte{{}, []byte(envelopeMark), ownSession, otherSession} {
			if got := mustPropose(t, db, data); !bytes.Equal(got, data) {
				t.Errorf("Apply got %x for %x", got, data)
			}
		}
		o, err := outcomeOf(sub.Propose(t.Context(), otherSession)) // as release 0.15 proposes bytes
		if err != nil || !bytes.Equal(resultOf[[]byte](o), otherSession) {
			t.Errorf("Apply has not got an envelope from another log: %v", err)
		}
	})
}

func TestChangeForApplyStopsACopyWithoutOne(t *testing.T) {
	copycattest.Simulate(t, 1, func(t *testing.T, c *copycattest.Simulation) {
		path := tempPath(t)
		db, without := mustOpen(t, c.Node(0), tempPath(t)), mustOpenDatabase(t, c.Node(0), path)
		check(t, without.Update(t.Context(), updateOp(op{Key: "a", Value: "1"})))
		propose(t, db, "a", "2")
		wantError(t, without.Read(within(t, 5*time.Second), copycat.Linearizable, func(*Tx) error { return nil }), errNoApply)
		check(t, without.Close(t.Context()))
		wantContent(t, "items#2{a=12}", db, mustOpen(t, c.Node(0), path))
	})
}

func TestNoEnvelopeAndNoDigestBesideTheLastRelease(t *testing.T) {
	virtual.Run(t, virtual.Options{Nodes: 3, LevelsBehind: 1}, func(t *testing.T, c *virtual.Cluster) {
		upgrade := func(node int) {
			c.Stop(node)
			c.SetLevel(node, envelopeLevel)
			check(t, c.Start(node))
			time.Sleep(5 * time.Second)
		}
		hasDigest := func(db *testDB) bool { return newMachine(db.replica, db.Position(), nil).StateDigest() != nil }
		upgrade(0)
		db := mustOpen(t, c.Node(0), tempPath(t))
		check(t, c.Node(0).WaitHealthy(within(t, time.Minute)))
		propose(t, db, "a", "1")
		err := db.Update(within(t, time.Minute), updateOp(op{Key: "a", Value: "x"}))
		if _, needsUpgrade := errors.AsType[*copycat.UpgradeError](err); !needsUpgrade || hasDigest(db) {
			t.Fatalf("Update has returned %v, and the copy has a digest: %t", err, hasDigest(db))
		}
		upgrade(1)
		upgrade(2)
		if hasDigest(db) {
			t.Error("the copy has a digest while a rollback is possible")
		}
		check(t, db.Update(within(t, time.Minute), updateOp(op{Key: "a", Value: "2"})))
		wantContent(t, "items#2{a=12}", db)
		if !hasDigest(db) {
			t.Error("the copy has no digest")
		}
	})
}
