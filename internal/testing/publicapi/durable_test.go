package publicapi

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/testing/rig"
	"github.com/copycat-replication/copycat/raftgroup"
	engine "github.com/copycat-replication/copycat/raftgroup/api"
)

// durableList is a wordList whose words and position outlive its subscription.
type durableList struct {
	wordList
	loadErr, saveErr error
}

func (l *durableList) AppliedPosition() (copycat.Position, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.captures, l.restores = 0, 0
	return l.at, l.loadErr
}

func (*durableList) HasOwnData() (bool, error) { return false, nil }

func (l *durableList) SavePosition(p copycat.Position) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.at = p
	return l.saveErr
}

func TestDurableResumes(t *testing.T) {
	inVirtualCluster(t, 3, func(t *testing.T, c virtualCluster) {
		lead := c.leader()
		node, reference, durable := (lead+1)%3, &wordList{}, &durableList{}
		writer := c.subscribe(lead, reference)
		restart := func(when string, restores int) {
			t.Helper()
			c.Nodes[node].Crash(1)
			c.Nodes[node].Start()
			c.subscribe(node, durable)
			durable.expect(t, reference.all()...)
			if durable.captures != 0 || durable.restores != restores {
				t.Fatalf("%s: %d captures and %d restores, want 0 and %d", when, durable.captures, durable.restores, restores)
			}
		}
		c.propose(c.subscribe(node, durable), "a")
		c.Nodes[node].Crash(1)
		c.propose(writer, "b")
		restart("without a snapshot", 0)

		c.propose(writer, "c")
		c.awaitSnapshot(node, 3)
		restart("at a snapshot", 0)
		c.propose(writer, "d")
		restart("after a snapshot", 0)

		c.Nodes[node].Crash(1)
		c.propose(writer, "e", "f")
		c.awaitSnapshot(lead, 6)
		restart("behind the compacted log", 1)
		restart("right after a restore", 0)
	})
}

func TestDurableResumesEncrypted(t *testing.T) {
	inVirtualCluster(t, 0, func(t *testing.T, c virtualCluster) {
		ring, err := copycat.NewKeyring(1, bytes.Repeat([]byte{1}, 32))
		c.expect(err, nil)
		lead := c.leader()
		node, durable := (lead+1)%3, &durableList{}
		writer := c.subscribe(lead, &wordList{}, copycat.WithKeyring(ring))
		restart := func(words ...string) {
			t.Helper()
			c.Nodes[node].Start()
			c.subscribe(node, durable, copycat.WithKeyring(ring))
			if durable.expect(t, words...); durable.captures+durable.restores > 0 {
				t.Fatalf("%d captures and %d restores, want none", durable.captures, durable.restores)
			}
		}
		c.propose(c.subscribe(node, durable, copycat.WithKeyring(ring)), "a")
		c.Nodes[node].Crash(1)
		c.propose(writer, "b")
		restart("a", "b")

		c.expect(errors.Join(ring.Add(2, bytes.Repeat([]byte{2}, 32)), ring.Use(2)), nil)
		c.Wait(time.Minute, "the end of the rotation", func() bool {
			st, _ := c.Nodes[node].Host.GroupStatus(c.id)
			return st.Keys.Active == 2 && len(st.Keys.Old) == 0
		})
		c.Nodes[node].Crash(1)
		c.expect(ring.Remove(1), nil)
		c.propose(writer, "c")
		restart("a", "b", "c")
	})
}

// sessionList also lists session events, and can fail between two events of one entry.
type sessionList struct {
	durableList
	failWithinEntry bool
}

func (l *sessionList) OnSession(c copycat.Commit, change copycat.SessionChange) {
	if l.failWithinEntry && change == copycat.SessionExpired && c.Position.Index() == l.at.Index() {
		l.failWithinEntry = false
		panic("crash")
	}
	l.add(c, fmt.Sprint(c.Session, change))
}

func TestDurableResumesWithinAnEntry(t *testing.T) {
	inVirtualCluster(t, 0, func(t *testing.T, c virtualCluster) {
		durable := &sessionList{failWithinEntry: true}
		sub := c.subscribe(0, durable)
		c.propose(c.subscribe(1, &sessionList{}), "a")
		c.propose(c.subscribe(1, &sessionList{}), "b")
		c.Nodes[1].Crash(1)
		c.Nodes[1].Start()
		reference := &sessionList{}
		c.propose(c.subscribe(1, reference), "c") // its session's entry ends the two before
		c.expect(<-sub.Errors(), copycat.ErrStateMachine)
		c.propose(c.subscribe(0, durable), "d")
		time.Sleep(5 * time.Second)
		durable.expect(t, reference.all()...)
	})
}

func TestForeignPosition(t *testing.T) {
	const changes = 10
	for name, other := range map[string]struct {
		cluster          id.Cluster
		structure, birth uint64
		changes          int
	}{
		"another cluster":            {id.Cluster{1}, 1, 2, 0},
		"another structure":          {id.Cluster{}, 2, 2, 0},
		"another incarnation":        {id.Cluster{}, 1, 3, 0},
		"an empty log":               {id.Cluster{}, 1, 2, 0},
		"a shorter log":              {id.Cluster{}, 1, 2, 1},
		"a log that has grown again": {id.Cluster{}, 1, 2, 2 * changes},
	} {
		t.Run(name, func(t *testing.T) {
			inVirtualCluster(t, 0, func(t *testing.T, c virtualCluster) {
				durable := &durableList{}
				c.propose(c.subscribe(0, durable), make([]string, changes)...)
				c.StopAll()

				c = virtualCluster{rig.New(t, 1, 1), rig.Structure(other.structure)}
				c.Tune = func(cfg *raftgroup.Config) { cfg.Cluster = func() id.Cluster { return other.cluster } }
				time.Sleep(time.Second)
				c.StartAll()
				genesis := c.Genesis(c.id, 1, engine.Options{})
				c.expect(c.Nodes[0].Host.Prepare(genesis), nil)
				c.expect(c.Nodes[0].Host.StartPrepared(context.Background(), genesis.Token, id.Incarnation{Birth: other.birth}), nil)
				if other.changes > 0 {
					c.propose(c.subscribe(0, &wordList{}), make([]string, other.changes)...)
				}
				sub, err := copycat.SubscribeWith(c.ctx(), c.node(0), &c.id, durable)
				if err == nil {
					c.expect(sub.ReadBarrier(c.ctx()), copycat.ErrForeignPosition)
					err = <-sub.Errors()
				}
				c.expect(err, copycat.ErrForeignPosition)
				if got := len(durable.all()); got != changes || durable.captures+durable.restores > 0 {
					t.Fatalf("the state was touched: %d words, %d captures, %d restores", got, durable.captures, durable.restores)
				}
			})
		})
	}
}

func TestDurableStorageErrors(t *testing.T) {
	inVirtualCluster(t, 1, func(t *testing.T, c virtualCluster) {
		_, err := copycat.SubscribeWith(c.ctx(), c.node(0), &c.id, &durableList{loadErr: io.ErrClosedPipe})
		c.expect(err, copycat.ErrStateMachine)
		c.expect(err, io.ErrClosedPipe)

		sub := c.subscribe(0, &durableList{saveErr: io.ErrShortWrite})
		c.propose(sub, "a")
		c.expect(<-sub.Errors(), io.ErrShortWrite)
		c.expect(sub.ReadBarrier(c.ctx()), copycat.ErrStateMachine)
	})
}
