//go:build system

package compat

import (
	"context"
	"errors"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"golang.org/x/sync/errgroup"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/archive"
	"github.com/copycat-replication/copycat/internal/node"
	"github.com/copycat-replication/copycat/internal/node/disk/datadir"
	"github.com/copycat-replication/copycat/internal/testing/compat/specimen"
	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/internal/testing/memnet"
	"github.com/copycat-replication/copycat/internal/testing/modelrig"
	"github.com/copycat-replication/copycat/internal/vfs"
	"github.com/copycat-replication/copycat/structures/value"
)

func forEachSitesFixture(t *testing.T, test func(t *testing.T, s *storedSites)) {
	forEachFixture(t, "0.5", "-sites", func(t *testing.T, fixture string) { test(t, unpackSites(t, fixture)) })
}

// sitesManifest is what testdata/sites has printed.
type sitesManifest struct {
	ClusterID       string
	BeforePromotion archivedMoment
	AfterPromotion  archivedMoment
}

// archivedMoment is what the structures held at a time that the archive covers.
type archivedMoment struct {
	Time     time.Time
	Contents specimen.Contents
}

// storedCluster runs the nodes of a fixture with an archive. Their network is in memory, because they dial their stored peers.
type storedCluster struct {
	t       *testing.T
	ctx     context.Context
	dir     string
	store   archive.Store
	network *memnet.Network
	written time.Time // when the fixture was
	began   time.Time
}

type storedSites struct {
	*storedCluster
	sitesManifest
}

func unpackSites(t *testing.T, fixture string) *storedSites {
	m := reported[sitesManifest](t, fixture)
	return &storedSites{unpackCluster(t, fixture, m.AfterPromotion.Time), m}
}

func unpackCluster(t *testing.T, fixture string, written time.Time) *storedCluster {
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	t.Cleanup(cancel)
	dir := unpack(t, fixture)
	return &storedCluster{
		t: t, ctx: ctx, dir: dir, written: written,
		store: archive.Dir(filepath.Join(dir, "archive")), network: memnet.New(), began: time.Now(),
	}
}

// now is the nodes' time of day. It starts an hour after the fixture was written, whenever the test runs.
func (s *storedCluster) now() time.Time {
	return s.written.Add(time.Hour + time.Since(s.began))
}

// start starts the nodes of a site at once.
func (s *storedCluster) start(site string, names ...string) []copycat.CopyCat {
	s.t.Helper()
	hosts := map[string]string{"a1": "127.0.0.1", "a2": "127.0.0.2", "b1": "127.0.0.3", "b2": "127.0.0.4", "c1": "127.0.0.5"}
	nodes := make([]copycat.CopyCat, len(names))
	var starts errgroup.Group
	for i, name := range names {
		starts.Go(func() (err error) {
			ctx := node.WithEnvironment(s.ctx, node.Environment{Network: s.network.Host(hosts[name]), Wall: s.now})
			nodes[i], err = copycat.NewCopyCatContext(ctx, &copycat.Config{
				CopyCatDataDir: filepath.Join(s.dir, name), NodeName: name, Hostname: hosts[name], DataCenter: site, Profile: copycat.Local,
			})
			if err == nil {
				s.t.Cleanup(nodes[i].Shutdown)
			}
			return err
		})
	}
	must(s.t, starts.Wait())
	return nodes
}

// eventually repeats try until it succeeds.
func (s *storedCluster) eventually(what string, try func() error) {
	s.t.Helper()
	poll := time.Tick(200 * time.Millisecond)
	for err := try(); err != nil; err = try() {
		select {
		case <-poll:
		case <-s.ctx.Done():
			s.t.Fatalf("%s: %v", what, err)
		}
	}
}

// expectContents opens the structures on a node, and compares them with want.
func (s *storedCluster) expectContents(cc copycat.CopyCat, want specimen.Contents) *specimen.Set {
	s.t.Helper()
	set := modelrig.Must(specimen.Open(s.ctx, cc, time.Minute))(s.t)
	if diff := cmp.Diff(want, modelrig.Must(set.Read(s.ctx))(s.t)); diff != "" {
		s.t.Fatalf("(-stored +read):\n%s", diff)
	}
	return set
}

// expectRestore restores a moment of the archive, and compares it with want. The zero time means the latest moment.
func (s *storedCluster) expectRestore(at time.Time, want specimen.Contents) {
	s.t.Helper()
	backup := modelrig.Must(archive.Open(s.ctx, s.store, archive.Point{Time: at}))(s.t)
	dir := s.t.TempDir()
	_, err := copycat.Restore(s.ctx, backup, dir, copycat.RestoreOptions{})
	must(s.t, errors.Join(err, backup.Close()))
	cc := startNode(s.t, dir)
	defer cc.Shutdown()
	s.expectContents(cc, want)
}

// expectRecords checks that a node knows the primary site, the held upgrade and the archive.
func (s *storedSites) expectRecords(cc copycat.CopyCat) {
	s.t.Helper()
	if primary, err := copycat.PrimaryDataCenter(s.ctx, cc); primary != "Rome" {
		s.t.Errorf("the primary site is %q (%v), want Rome", primary, err)
	}
	status := cc.Status()
	if want := (copycat.UpgradeStatus{Open: true, FinalLevel: 2, Held: true}); status.Upgrade != want {
		s.t.Errorf("the upgrade is %+v, want %+v", status.Upgrade, want)
	}
	if status.ClusterID != s.ClusterID || status.Archive == nil {
		s.t.Errorf("cluster %s has the archive %+v, want cluster %s with an archive", status.ClusterID, status.Archive, s.ClusterID)
	}
}

func TestReleasedArchiveRestoresWhole(t *testing.T) { forEachSitesFixture(t, archiveRestoresWhole) }

func archiveRestoresWhole(_ *testing.T, s *storedSites) {
	s.expectRestore(s.BeforePromotion.Time, s.BeforePromotion.Contents)
	s.expectRestore(s.AfterPromotion.Time, s.AfterPromotion.Contents)
	s.expectRestore(time.Time{}, s.AfterPromotion.Contents)
}

// TestReleasedPromotionHolds starts the site that the release has promoted, and then the site that was lost.
// That one has a write that never crossed the link, and must give way.
func TestReleasedPromotionHolds(t *testing.T) {
	long.Only(t)
	forEachSitesFixture(t, promotionHolds)
}

// startPromoted starts the promoted site without the old one, so it has to be resumed.
func (s *storedSites) startPromoted() []copycat.CopyCat {
	nodes := s.start("Rome", "b1", "b2")
	must(s.t, copycat.ResumeSite(s.ctx, nodes[0]))
	return nodes
}

func promotionHolds(t *testing.T, s *storedSites) {
	promoted := s.startPromoted()
	s.expectRecords(promoted[0])
	set := s.expectContents(promoted[0], s.AfterPromotion.Contents)
	must(t, set.Write(s.ctx, "after the upgrade"))
	want := modelrig.Must(set.Read(s.ctx))(t)

	for _, cc := range s.start("Berlin", "a1", "a2") {
		s.eventually("the old site gives way", func() error {
			status := cc.Status()
			isOld := func(replica copycat.StructureStatus) bool {
				current, held := promoted[0].DataStructureStatus(&replica.ID)
				return held && current.Incarnation != replica.Incarnation
			}
			if len(status.Superseded) == 0 || slices.ContainsFunc(status.Structures, isOld) {
				return errors.New("it still runs old replicas")
			}
			return nil
		})
		must(t, cc.WaitHealthy(s.ctx))
		s.expectRecords(cc)
		s.expectContents(cc, want)
	}
	must(t, copycat.FinalizeUpgrade(s.ctx, promoted[0]))
}

// TestReleasedRosterAndTimelineAreRead checks the records of node.json, whose loss the running nodes would repair.
func TestReleasedRosterAndTimelineAreRead(t *testing.T) {
	forEachFixture(t, "0.6", "-sites", rosterAndTimelineAreRead)
}

func rosterAndTimelineAreRead(t *testing.T, fixture string) {
	dir := unpack(t, fixture)
	for name, promotions := range map[string]int{"a1": 0, "a2": 0, "b1": 1, "b2": 1} {
		stored := modelrig.Must(datadir.ReadIdentity(vfs.OS{}, filepath.Join(dir, name)))(t)
		if len(stored.Roster) != 3 || len(stored.Timelines) != promotions {
			t.Errorf("%s has the roster %+v and the timelines %v, want three peers and %d", name, stored.Roster, stored.Timelines, promotions)
		}
	}
}

func TestReleasedArchiveContinues(t *testing.T) {
	long.Only(t)
	forEachSitesFixture(t, func(_ *testing.T, s *storedSites) {
		s.continueArchive(s.startPromoted()[0], s.BeforePromotion, s.AfterPromotion)
	})
}

// continueArchive has this build write to the release's archive. Old and new moments must restore.
func (s *storedCluster) continueArchive(cc copycat.CopyCat, first, last archivedMoment) {
	t := s.t
	set := s.expectContents(cc, last.Contents)
	running, stop := context.WithCancel(s.ctx)
	defer stop()
	ended := make(chan error, 1)
	go func() { ended <- archive.Run(running, cc, s.store, archive.Options{}) }()

	must(t, set.Write(s.ctx, "after the upgrade"))
	want := modelrig.Must(set.Read(s.ctx))(t)
	covered := s.now().Add(3 * time.Second) // a restore holds what was acknowledged three seconds earlier
	ticks := modelrig.Must(value.OpenCounter(s.ctx, cc, "ticks"))(t)
	s.eventually("the archive catches up", func() error {
		modelrig.Must(ticks.Add(s.ctx, 1))(t) // an idle cluster writes only one round a minute
		latest, err := archive.Open(s.ctx, s.store, archive.Point{})
		if err != nil {
			return err
		}
		if latest.Time.Before(covered) {
			err = errors.New("its latest moment is " + latest.Time.String())
		}
		return errors.Join(err, latest.Close())
	})
	stop()
	modelrig.Is(t, <-ended, context.Canceled)

	s.expectRestore(time.Time{}, want)
	s.expectRestore(first.Time, first.Contents)
	s.expectRestore(last.Time, last.Contents)
}
