// Command level3 fills a data directory with the features of level 3, writes a backup, and prints the
// contents. The script ../generate builds it against a release.
//
//	level3 DIR BACKUP
//
// Three nodes found the cluster with BootstrapExpect, and the other two leave. Each structure gets a snapshot and
// later entries. The process exits without a shutdown, while it keeps the leases alive.
package main

import (
	"context"
	"encoding/json"
	"fmt"
	"log"
	"net"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/testing/compat/specimen"
)

func main() {
	if len(os.Args) != 3 {
		log.Fatal("usage: level3 DIR BACKUP")
	}
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Minute)
	defer cancel()
	nodes := found(ctx, os.Args[1], os.Args[1]+"-2", os.Args[1]+"-3")
	cc := nodes[0]
	check(cc.WaitHealthy(ctx))
	check(nodes[1].Leave(ctx))
	check(nodes[2].Leave(ctx))

	set, err := specimen.OpenLevel3(ctx, cc)
	check(err)
	var labels []string
	write := func(count int) {
		for range count {
			labels = append(labels, fmt.Sprintf("%03d", len(labels)))
			check(set.Write(ctx, labels[len(labels)-1]))
		}
	}
	write(16)
	for slices.ContainsFunc(cc.Status().Structures, func(s copycat.StructureStatus) bool { return !s.Catalog && s.Snapshot == 0 }) {
		check(ctx.Err())
		time.Sleep(10 * time.Millisecond)
	}
	contents, err := set.Read(ctx, labels)
	check(err)
	check(contents.Check(labels))
	write(1)
	contents, err = set.Read(ctx, labels)
	check(err)

	backup, err := os.Create(os.Args[2])
	check(err)
	_, err = copycat.Backup(ctx, cc, backup, copycat.BackupOptions{})
	check(err)
	check(backup.Close())
	check(json.NewEncoder(os.Stdout).Encode(contents))
}

// found starts a node in each directory, on free ports.
func found(ctx context.Context, dirs ...string) []copycat.CopyCat {
	var ports []int
	var peers []string
	for range dirs {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		check(err)
		ports, peers = append(ports, l.Addr().(*net.TCPAddr).Port), append(peers, l.Addr().String())
		check(l.Close())
	}
	nodes := make([]copycat.CopyCat, len(dirs))
	var starts sync.WaitGroup
	for i, dir := range dirs {
		starts.Go(func() {
			var err error
			nodes[i], err = copycat.NewCopyCatContext(ctx, &copycat.Config{
				CopyCatDataDir: dir, Hostname: "127.0.0.1", DataCenter: "Berlin", SnapshotEntries: 12, Profile: copycat.Local,
				GossipPort: ports[i], PeersToContact: peers, BootstrapExpect: len(dirs),
			})
			check(err)
		})
	}
	starts.Wait()
	return nodes
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
