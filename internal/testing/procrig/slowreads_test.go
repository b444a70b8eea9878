//go:build system

package procrig

import (
	"context"
	"os"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/node"
	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/internal/testing/virtual"
	"github.com/copycat-replication/copycat/internal/vfs"
)

// slowReadsVariable gives a node's process a disk that reads 50 MB a second, and has it keep a long log.
const slowReadsVariable = "COPYCAT_TEST_SLOW_READS"

func slowReadsIfAsked() {
	if os.Getenv(slowReadsVariable) == "" {
		return
	}
	newCopyCat = func(cfg *copycat.Config) (copycat.CopyCat, error) {
		cfg.SnapshotBytes = 16 << 30 // with less, a snapshot reclaims the log of so small a state
		disk := slowFS{vfs.OS{}, &virtual.Volume{PerRead: time.Second / 3000, PerByte: 20 * time.Nanosecond}}
		return copycat.NewCopyCatContext(node.WithEnvironment(context.Background(), node.Environment{FS: disk}), cfg)
	}
}

// slowFS has a volume serve its reads.
type slowFS struct {
	vfs.FS
	volume *virtual.Volume
}

func (fs slowFS) Create(name string) (vfs.File, error) { return fs.slow(fs.FS.Create(name)) }

func (fs slowFS) Open(name string) (vfs.File, error) { return fs.slow(fs.FS.Open(name)) }

func (fs slowFS) OpenReadWrite(name string) (vfs.File, error) {
	return fs.slow(fs.FS.OpenReadWrite(name))
}

func (fs slowFS) slow(f vfs.File, err error) (vfs.File, error) {
	if err != nil {
		return nil, err
	}
	return slowFile{f, fs.volume}, nil
}

type slowFile struct {
	vfs.File
	volume *virtual.Volume
}

func (f slowFile) ReadAt(p []byte, off int64) (int, error) {
	time.Sleep(f.volume.Queue(int64(len(p))))
	return f.File.ReadAt(p, off)
}

// A node returns 125 MiB behind, and its leader reads that from a slow disk. Writes go on meanwhile.
func TestCatchUpFromASlowDiskPausesNoWrite(t *testing.T) {
	long.Only(t)
	const changes, size, bound = 800, 160 << 10, 250 * time.Millisecond
	r, s, subs := begin(t, Options{SnapshotEntries: 1 << 20, Direct: true}, func(r *Rig) {
		for _, n := range r.Nodes {
			n.Env = append(n.Env, slowReadsVariable+"=1")
		}
	})
	leader := r.Leader(s)
	victim, writer := r.Others(leader)[0], of(subs, leader)[0]
	commits := func(n *Node) uint64 {
		st, err := n.Status()
		if err != nil {
			t.Fatal(err)
		}
		x, _ := st.Structure(s.ID)
		return x.Commits
	}
	victim.Kill()
	for range changes / 20 { // in portions, so that the running follower keeps up
		if err := leader.call("propose", proposeRequest{Subscription: writer.number, Count: 20, Size: size}, nil); err != nil {
			t.Fatal(err)
		}
		r.More(21, of(subs, r.Others(victim)...)...)
	}
	goal, began := commits(leader), time.Now()
	victim.Env = nil // its own start is not to be slow
	victim.Start()
	r.Wait(2*time.Minute, "the catch-up", func() (bool, string) { return commits(victim) >= goal, "it is behind" })
	ended := time.Now()
	finish(t, r)

	h, err := r.history()
	if err != nil {
		t.Fatal(err)
	}
	stalls, err := r.stalls()
	if err != nil {
		t.Fatal(err)
	}
	longest := longestPause(h, s.number, began, ended, stalls)
	t.Logf("the catch-up took %s, and the longest pause %s", ended.Sub(began), longest)
	if ended.Sub(began) < 1500*time.Millisecond {
		t.Error("the leader has not read from its slow disk")
	}
	if longest.own() > bound {
		t.Errorf("writes paused for %s, and the bound is %s", longest, bound)
	}
}
