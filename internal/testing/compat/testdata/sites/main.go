// Command sites writes the data directories and the archive of a cluster with two sites, and prints what they hold.
// The script ../generate builds it against a release.
//
//	sites [-sealed] DIR
//
// DIR/a1 must be a directory that the writer "structures" of release 1ee76937 has filled, so that an upgrade is
// open. The command holds that upgrade, and adds the nodes a2, b1 and b2. Site a then commits a write that site b
// never gets, and stops. Site b is promoted, and site a does not learn of it.
//
// With -sealed, it writes one new node instead, and an archive that a step back of the clock has sealed.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"log"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/archive"
	"github.com/copycat-replication/copycat/internal/testing/compat/specimen"
)

// moment is what the structures held at a time that the archive covers.
type moment struct {
	Time     time.Time
	Contents specimen.Contents
}

type manifest struct {
	ClusterID       string
	BeforePromotion moment
	AfterPromotion  moment
}

func main() {
	sealed := flag.Bool("sealed", false, "write one node and a sealed archive")
	flag.Parse()
	if flag.NArg() != 1 {
		log.Fatal("usage: sites [-sealed] DIR")
	}
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Minute)
	defer cancel()
	if *sealed {
		writeSealed(ctx, flag.Arg(0))
	} else {
		writeSites(ctx, flag.Arg(0))
	}
}

func writeSites(ctx context.Context, dir string) {
	store := archive.Dir(filepath.Join(dir, "archive"))

	a1 := start(ctx, dir, "a1", "127.0.0.1", "Berlin")
	seed := a1.Status().GossipAddress
	a2 := start(ctx, dir, "a2", "127.0.0.2", "Berlin", seed)
	b1 := start(ctx, dir, "b1", "127.0.0.3", "Rome", seed)
	b2 := start(ctx, dir, "b2", "127.0.0.4", "Rome", seed)
	check(copycat.HoldUpgrade(ctx, a1, true))
	check(copycat.SetPrimaryDataCenter(ctx, a1, "Berlin"))
	set, err := specimen.Open(ctx, a1, time.Second)
	check(err)
	awaitCopies(ctx, a1, a2, b1, b2)
	m := manifest{ClusterID: a1.Status().ClusterID}
	m.BeforePromotion = writeAndArchive(ctx, a1, set, store, "before the promotion", time.Now)
	awaitCopies(ctx, a1, a2, b1, b2)

	b1.Shutdown()
	b2.Shutdown()
	check(set.Write(ctx, "lost"))
	a1.Shutdown()
	a2.Shutdown()

	b1 = start(ctx, dir, "b1", "127.0.0.3", "Rome")
	b2 = start(ctx, dir, "b2", "127.0.0.4", "Rome")
	await(ctx, "the promotion", func() error {
		_, err := copycat.Promote(ctx, b1, copycat.PromoteOptions{})
		return err
	})
	set, err = specimen.Open(ctx, b1, time.Second)
	check(err)
	m.AfterPromotion = writeAndArchive(ctx, b1, set, store, "after the promotion", time.Now)
	check(b1.WaitHealthy(ctx))
	check(b2.WaitHealthy(ctx))
	if u := b1.Status().Upgrade; !u.Open || !u.Held {
		log.Fatalf("the upgrade is not open and held: %+v", u)
	}
	b1.Shutdown()
	b2.Shutdown()
	check(json.NewEncoder(os.Stdout).Encode(m))
}

func start(ctx context.Context, dir, name, host, site string, peers ...string) copycat.CopyCat {
	cc, err := copycat.NewCopyCatContext(ctx, &copycat.Config{
		CopyCatDataDir: filepath.Join(dir, name), NodeName: name, Hostname: host, DataCenter: site,
		PeersToContact: peers, Profile: copycat.Local,
	})
	check(err)
	return cc
}

// awaitCopies waits until all nodes are healthy, and the standby site has every structure.
func awaitCopies(ctx context.Context, nodes ...copycat.CopyCat) {
	for _, cc := range nodes {
		check(cc.WaitHealthy(ctx))
	}
	structures, err := nodes[0].DataStructures(ctx)
	check(err)
	for _, s := range structures {
		await(ctx, "the standby", func() error { return copycat.AwaitStandby(ctx, nodes[0], &s.ID) })
	}
}

// writeAndArchive writes a label after the archive has taken its bases, so that a restore needs both bases and changes.
func writeAndArchive(ctx context.Context, cc copycat.CopyCat, set *specimen.Set, store archive.Store, label string, now func() time.Time) moment {
	running, stop := context.WithCancel(ctx)
	ended := make(chan error, 1)
	go func() { ended <- archive.Run(running, cc, store, archive.Options{}) }()
	awaitArchive(ctx, store, now())

	check(set.Write(ctx, label))
	contents, err := set.Read(ctx)
	check(err)
	at := now().Add(4 * time.Second) // a restore holds what was acknowledged three seconds earlier
	awaitArchive(ctx, store, at)
	stop()
	if err := <-ended; !errors.Is(err, context.Canceled) {
		log.Fatal(err)
	}
	return moment{Time: at, Contents: contents}
}

func awaitArchive(ctx context.Context, store archive.Store, at time.Time) {
	await(ctx, "the archive", func() error {
		timelines, err := archive.Describe(ctx, store)
		// The times of a sealed timeline are hours ahead.
		hasJustPassed := func(r archive.Range) bool { return r.To.After(at) && r.To.Before(at.Add(time.Hour)) }
		for _, timeline := range timelines {
			if slices.ContainsFunc(timeline.Ranges, hasJustPassed) {
				return nil
			}
		}
		return errors.Join(err, fmt.Errorf("it does not reach %v", at))
	})
}

func await(ctx context.Context, what string, try func() error) {
	for err := try(); err != nil; err = try() {
		if ctx.Err() != nil {
			log.Fatal(what, ": ", err)
		}
		time.Sleep(200 * time.Millisecond)
	}
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
