//go:build system

package standby_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/internal/testing/virtual"
	"github.com/copycat-replication/copycat/structures/kv"
)

// sites is a cluster in virtual time. The first half of its nodes is in the primary data center "a", the second in "b".
type sites struct {
	*virtual.Cluster
	t    *testing.T
	size int // of a site, and so the first node in b
}

func twoSites(t *testing.T, size int, test func(*testing.T, sites), change ...func(int, *copycat.Config)) {
	long.Only(t)
	t.Parallel()
	opt := virtual.Options{Nodes: 2 * size, Log: io.Discard, Tick: 20 * time.Second, Configure: func(i int, cfg *copycat.Config) {
		cfg.DataCenter, cfg.NodeName, cfg.Profile = "ab"[i/size:][:1], fmt.Sprint("n", i), copycat.WAN
		for _, f := range change {
			f(i, cfg)
		}
	}}
	if os.Getenv("COPYCAT_TEST_LOG") != "" {
		opt.Log = nil
	}
	virtual.Run(t, opt, func(t *testing.T, c *virtual.Cluster) {
		s := sites{c, t, size}
		for a := range size {
			for b := size; b < 2*size; b++ {
				c.SetLatency(a, b, 25*time.Millisecond)
			}
		}
		s.ok(copycat.SetPrimaryDataCenter(s.within(5*time.Minute), c.Node(0), "a"))
		test(t, s)
	})
}

func (s sites) ok(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

func (s sites) within(d time.Duration) context.Context {
	ctx, cancel := context.WithTimeout(s.t.Context(), d)
	s.t.Cleanup(cancel)
	return ctx
}

func (s sites) eventually(what string, d time.Duration, holds func() bool) {
	s.t.Helper()
	for began := time.Now(); !holds(); time.Sleep(100 * time.Millisecond) {
		if time.Since(began) > d {
			s.t.Fatalf("not within %v: %s", d, what)
		}
	}
}

func (s sites) across(a, b int) bool { return (a < s.size) != (b < s.size) }

func (s sites) cut() (heal func()) { return s.CutWhere("the link between the sites", s.across) }

// loseA cuts the link and the power of site a.
func (s sites) loseA() (heal func()) {
	heal = s.cut()
	for i := range s.size {
		s.Crash(i)
	}
	return heal
}

func (s sites) startA() {
	s.t.Helper()
	for i := range s.size {
		s.ok(s.Start(i))
	}
}

// settle waits until all running nodes are healthy, and the last changes have crossed the link.
func (s sites) settle() {
	s.t.Helper()
	for _, p := range s.Running() {
		s.ok(p.Node.WaitHealthy(s.within(5 * time.Minute)))
	}
	time.Sleep(2 * time.Second)
}

func (s sites) open(node int, name string, opts ...kv.Option) *kv.Map[int] {
	s.t.Helper()
	m, err := kv.Open[int](s.within(time.Minute), s.Node(node), name, opts...)
	s.ok(err)
	return m
}

func (s sites) put(m *kv.Map[int], key string, value int) {
	s.t.Helper()
	_, err := m.Put(s.within(time.Minute), key, value)
	s.ok(err)
}

// expect reads a key through a node. Zero stands for a missing key.
func (s sites) expect(node int, name, key string, want int, opts ...kv.Option) {
	s.t.Helper()
	m := s.open(node, name, opts...)
	got, err := m.Get(s.within(time.Minute), key)
	if err != nil && !errors.Is(err, kv.ErrNotFound) || got.Value != want {
		s.t.Fatalf("node %d has %s/%s = %d (%v), want %d", node, name, key, got.Value, err, want)
	}
}

func (s sites) promote(node int, opt copycat.PromoteOptions) copycat.Promotion {
	s.t.Helper()
	p, err := copycat.Promote(s.within(time.Minute), s.Node(node), opt)
	s.ok(err)
	return p
}

// refused expects a refusal that mentions all of words.
func (s sites) refused(node int, opt copycat.PromoteOptions, words ...string) copycat.Promotion {
	s.t.Helper()
	p, err := copycat.Promote(s.within(time.Minute), s.Node(node), opt)
	if !errors.Is(err, copycat.ErrPromotionRefused) {
		s.t.Fatalf("Promote(%+v) = %v, want a refusal", opt, err)
	}
	for _, word := range words {
		if !strings.Contains(err.Error(), word) {
			s.t.Fatalf("the refusal lacks %q: %v", word, err)
		}
	}
	return p
}

func (s sites) expectPrimary(node int, want string) {
	s.t.Helper()
	if got, err := copycat.PrimaryDataCenter(s.within(time.Minute), s.Node(node)); got != want {
		s.t.Fatalf("node %d has %q (%v) as the primary, want %q", node, got, err, want)
	}
}

func (s sites) expectAction(p copycat.Promotion, name string, want copycat.PromotionAction) copycat.PromotedStructure {
	s.t.Helper()
	for _, one := range p.Structures {
		if one.Name == name && one.Action == want {
			return one
		}
	}
	s.t.Fatalf("%s is not listed with %q: %+v", name, want, p)
	return copycat.PromotedStructure{}
}
