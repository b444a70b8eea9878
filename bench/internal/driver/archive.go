package driver

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/archive"
)

// maxLag is the lag of an archive beyond which a run gets a warning.
const maxLag = 3 * time.Second

var lagMetric = regexp.MustCompile(`(?m)^copycat_archive_lag_seconds (\S+)$`)

// startArchive runs an archiver on every node, to a directory on the nodes' disk. stop prints the largest lag that
// any node has reported.
func (c *cluster) startArchive(dir string) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	for _, node := range c.nodes {
		running.Go(func() {
			if err := archive.Run(ctx, node, archive.Dir(filepath.Join(dir, "archive")), archive.Options{}); ctx.Err() == nil {
				c.warn(err)
			}
		})
	}
	var worst time.Duration
	running.Go(func() {
		for tick := time.Tick(250 * time.Millisecond); ctx.Err() == nil; <-tick {
			for _, node := range c.nodes {
				lag := archiveLag(node)
				if lag >= maxLag {
					c.warn(fmt.Errorf("the archive is %v behind", lag))
				}
				worst = max(worst, lag)
			}
		}
	})
	return func() {
		cancel()
		running.Wait()
		fmt.Fprintf(os.Stderr, "the archive's lag was at most %v\n", worst.Round(time.Millisecond))
	}
}

// archiveLag is zero until the node has heard of an archiver.
func archiveLag(node copycat.CopyCat) time.Duration {
	var text strings.Builder
	_ = node.WriteMetrics(&text) // a Builder does not fail
	match := lagMetric.FindStringSubmatch(text.String())
	if match == nil {
		return 0
	}
	seconds, _ := strconv.ParseFloat(match[1], 64) // the node has written a number
	return time.Duration(seconds * float64(time.Second))
}
