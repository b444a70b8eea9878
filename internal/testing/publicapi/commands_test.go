package publicapi

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/control/inquiry"
	"github.com/copycat-replication/copycat/internal/control/mirror"
	"github.com/copycat-replication/copycat/internal/control/nodestatus"
	"github.com/copycat-replication/copycat/internal/node/creds/pki"
	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/internal/testing/modelrig"
	"github.com/copycat-replication/copycat/internal/testing/virtual"
	"github.com/copycat-replication/copycat/structures/kv"
	"github.com/copycat-replication/copycat/structures/lock"
)

const commandTimeout = 12 * time.Second

// shell does what the data commands do, through the control protocol of a cluster in virtual time.
type shell struct {
	*testing.T
	*virtual.Cluster
	ring *copycat.Keyring
}

// inShell starts three voting nodes, and any further ones as NonVoting.
func inShell(t *testing.T, nodes int, test func(shell)) {
	t.Helper()
	configure := func(i int, cfg *copycat.Config) { cfg.SnapshotEntries, cfg.NonVoting = 10, i > 2 }
	virtual.Run(t, virtual.Options{Nodes: nodes, Configure: configure}, func(t *testing.T, c *virtual.Cluster) { test(shell{T: t, Cluster: c}) })
}

func (s shell) standIn(via int, name string) (context.Context, *mirror.Node) {
	ctx, target := s.Operator(s.Context(), via)
	return ctx, &mirror.Node{Dir: target, Name: name, ID: *copycat.NamedID(name), Timeout: commandTimeout, Keyring: s.ring, Raise: true}
}

func (s shell) status(node int) copycat.StructureStatus {
	g, _ := s.Node(node).DataStructureStatus(copycat.NamedID("m"))
	return g
}

// create is copycat create for the map m.
func (s shell) create(via int) error {
	ctx, node := s.standIn(via, "m")
	node.Create = "kv"
	m, err := kv.Open[string](ctx, node, "m")
	if err != nil {
		return err
	}
	return m.Close(ctx)
}

// ask sends a request for the map m to a subscriber, or else to a copy.
func (s shell) ask(via int, req inquiry.Request) (last inquiry.Row) {
	s.Helper()
	ctx, node := s.standIn(via, "m")
	yield := func(row inquiry.Row) error { last = row; return nil }
	client := inquiry.Client{Dir: node.Dir, Ring: s.ring, Timeout: commandTimeout, At: modelrig.Must(nodestatus.Locate.Call(ctx, node.Dir, node.ID))(s)}
	_, err := client.Answer(ctx, req, yield)
	if errors.Is(err, inquiry.ErrUnanswered) {
		m := modelrig.Must(kv.Open[string](ctx, node, "m"))(s)
		_, err = node.Answer(ctx, req, yield)
		err = errors.Join(err, m.Close(ctx))
	}
	modelrig.Is(s, err, nil)
	return last
}

func (s shell) put(via int, key, value string) (revision uint64) {
	s.Helper()
	return s.ask(via, inquiry.Request{Op: inquiry.Put, Key: key, Value: value}).Number
}

func TestCreatedStructureIsLikeAnOpenedOne(t *testing.T) {
	inShell(t, 4, func(s shell) {
		modelrig.Is(s, s.create(3), nil)
		modelrig.Equal(s, s.put(0, "k", "v"), 1)
		if err := s.create(1); !strings.Contains(fmt.Sprint(err), "exists") {
			s.Errorf("a second creation: %v", err)
		}
		modelrig.Is(s, s.Node(0).DeleteDataStructure(s.Context(), copycat.NamedID("m")), nil)
		modelrig.Is(s, s.create(0), nil)
		again := s.put(0, "k", "v")
		m := modelrig.Must(kv.Open[string](s.Context(), s.Node(1), "m"))(s)
		if e := modelrig.Must(m.Get(s.Context(), "k"))(s); again <= 1 || e.Revision != again {
			s.Errorf("after a deletion the command sees revision %d, and a program %d", again, e.Revision)
		}
	})
}

func TestCommandsCompactWhatNoProgramHasOpen(t *testing.T) {
	long.Only(t)
	for name, ring := range map[string]*copycat.Keyring{"plain": nil, "encrypted": modelrig.Must(copycat.ParseKeyring("1 " + strings.Repeat("11", 32)))(t)} {
		t.Run(name, func(t *testing.T) {
			inShell(t, 4, func(s shell) {
				var opts []kv.Option
				if s.ring = ring; ring != nil {
					opts = append(opts, kv.WithKeyring(ring))
				}
				m := modelrig.Must(kv.Open[string](s.Context(), s.Node(0), "m", opts...))(s)
				modelrig.Is(s, m.Close(s.Context()), nil)
				large := strings.Repeat("x", 600<<10) // two make a snapshot of several parts
				for i := range 12 {
					value, began := "small", time.Now()
					if i == 8 || i == 9 {
						value = large
					}
					s.put(3, fmt.Sprint(i), value) // through a node without a replica
					if took := time.Since(began); took > time.Second {
						s.Errorf("put %d took %s", i, took)
					}
				}
				time.Sleep(5 * time.Second)
				for node := range 3 {
					if g := s.status(node); g.Snapshot == 0 || g.LastError != nil {
						s.Errorf("node %d has the snapshot %d, and the error %v", node, g.Snapshot, g.LastError)
					}
				}
				m = modelrig.Must(kv.Open[string](s.Context(), s.Node(3), "m", opts...))(s) // starts from the snapshot
				if e := modelrig.Must(m.Get(s.Context(), "9"))(s); e.Value != large || e.Revision != 10 {
					s.Errorf("a program reads %d bytes at revision %d", len(e.Value), e.Revision)
				}
			})
		})
	}
}

func TestCommandsAvoidASubscriberWhoseDiskHangs(t *testing.T) {
	for name, hung := range map[string]int{"follower": 2, "leader": 0} {
		t.Run(name, func(t *testing.T) {
			inShell(t, 3, func(s shell) {
				m := modelrig.Must(kv.Open[string](s.Context(), s.Node(hung), "m", kv.WithPlacement(copycat.WithPreferredDataCenter("dc1"))))(s)
				modelrig.Must(m.Put(s.Context(), "k", "first"))(s)
				time.Sleep(20 * time.Second)
				s.SlowDisk(hung, time.Hour) // the node is idle, so it does not know
				defer s.SlowDisk(hung, 0)
				modelrig.Equal(s, s.put(1, "k", "second"), 2)
				row := s.ask(1, inquiry.Request{Op: inquiry.Get, Key: "k"})
				modelrig.Equal(s, row.Value, "second")
				s.SlowDisk(hung, 0)
				modelrig.Equal(s, modelrig.Must(m.Get(s.Context(), "k"))(s).Revision, 2)
			})
		})
	}
}

func TestSessionOfACommandOutlivesItsNode(t *testing.T) {
	const ttl = 15 * time.Second
	for name, end := range map[string]func(*virtual.Cluster, int){"kill": (*virtual.Cluster).Kill, "crash": (*virtual.Cluster).Crash} {
		for _, nodes := range []int{1, 3} {
			t.Run(fmt.Sprint(name, nodes), func(t *testing.T) {
				inShell(t, nodes, func(s shell) {
					ctx, node := s.standIn(0, "l")
					node.Create = "lock"
					held := modelrig.Must(lock.Open(ctx, node, "l"))(s)
					defer func() { _ = held.Close(ctx) }()
					lease := modelrig.Must(node.Lease(ctx, ttl))(s)
					granted := errors.New("granted")
					_, err := node.Answer(ctx, inquiry.Request{Op: inquiry.Hold, Number: lease.Session}, func(inquiry.Row) error { return granted })
					modelrig.Is(s, err, granted)

					end(s.Cluster, 0)
					modelrig.Is(s, s.Start(0), nil)
					l := modelrig.Must(lock.Open(s.Context(), s.Node(0), "l"))(s)
					if _, err := node.Lease(ctx, time.Second); (nodes == 1) != errors.Is(err, nodestatus.Restarted) || nodes > 1 && err != nil {
						s.Errorf("another command's session: %v", err)
					}
					modelrig.Must(l.Lock(s.Context()))(s)
					if late := time.Since(lease.Until); late < 0 || late > ttl {
						s.Errorf("the lock passed on %s after the time that the command relies on", late)
					}
				})
			})
		}
	}
}

// find returns the kind that a search for a subscriber of the map m reports, and how long it takes.
func (s shell) find(via int) (kind string, took time.Duration) {
	ctx, node := s.standIn(via, "m")
	client := inquiry.Client{Dir: node.Dir, Timeout: commandTimeout, At: modelrig.Must(nodestatus.Locate.Call(ctx, node.Dir, node.ID))(s)}
	began := time.Now()
	return modelrig.Must(client.Find(ctx))(s), time.Since(began)
}

func TestSearchDoesNotWaitForARejectedNode(t *testing.T) {
	long.Medium(t)
	certify := func(cfg *copycat.Config, ca string) {
		nodes := []pki.Node{{Name: cfg.Hostname, Hosts: []string{cfg.Hostname}}}
		modelrig.Must(pki.Issue(ca, nodes, time.Now(), time.Now().AddDate(1, 0, 0)))(t)
		modelrig.Is(t, cfg.LoadCredentials(copycat.CredentialFiles{TLSDir: filepath.Join(ca, cfg.Hostname)}), nil)
		cfg.ClusterKey = []byte("0123456789abcdef")
	}
	ours, foreign := t.TempDir(), t.TempDir()
	virtual.Run(t, virtual.Options{Nodes: 3, Configure: func(_ int, cfg *copycat.Config) { certify(cfg, ours) }}, func(t *testing.T, c *virtual.Cluster) {
		s := shell{T: t, Cluster: c}
		modelrig.Is(t, s.create(0), nil)
		modelrig.Is(t, c.Node(2).WaitHealthy(t.Context()), nil)
		c.Stop(2)
		certify(c.Config(2), foreign)
		modelrig.Is(t, c.Start(2), nil)
		time.Sleep(5 * time.Second)
		if _, took := s.find(0); took > 500*time.Millisecond {
			t.Errorf("the search took %v", took)
		}
	})
}

func TestSearchFindsASubscriberThatHasJustRestarted(t *testing.T) {
	long.Medium(t)
	inShell(t, 3, func(s shell) {
		modelrig.Is(s, s.create(0), nil)
		for _, down := range []time.Duration{0, 2 * time.Second, 4 * time.Second, 20 * time.Second} {
			modelrig.Is(s, s.Node(2).WaitHealthy(s.Context()), nil)
			s.Crash(2)
			time.Sleep(down)
			modelrig.Is(s, s.Start(2), nil)
			modelrig.Must(kv.Open[string](s.Context(), s.Node(2), "m"))(s)
			if kind, _ := s.find(0); kind != "kv" {
				s.Errorf("after %v, the subscriber was not found", down)
			}
		}
	})
}
