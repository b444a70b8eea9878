package main

import (
	"errors"
	"io"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
)

func lastBackup(t *testing.T, cc copycat.CopyCat) int64 {
	t.Helper()
	var page strings.Builder
	noError(t, cc.WriteMetrics(&page))
	match := regexp.MustCompile(`(?m)^copycat_backup_last_success_timestamp_seconds (.*)$`).FindStringSubmatch(page.String())
	if match == nil {
		t.Fatalf("no such metric:\n%s", &page)
	}
	seconds, err := strconv.ParseFloat(match[1], 64)
	noError(t, err)
	return int64(seconds)
}

type fullDisk struct{}

func (fullDisk) Write([]byte) (int, error) { return 0, errors.New("no space left") }

func TestOnlyGoodBackupsSetTheMetric(t *testing.T) {
	t.Parallel()
	for _, through := range []string{"command", "library"} {
		t.Run(through, func(t *testing.T) {
			t.Parallel()
			cfg := config(t, "berlin")
			cc, dir := start(t, cfg), cfg.CopyCatDataDir
			openMap(t, cc, "map")
			library := func(w io.Writer, opt copycat.BackupOptions) error {
				_, err := copycat.Backup(t.Context(), cc, w, opt)
				return err
			}
			// The node sends this backup whole. Only the command knows that it was lost.
			if run(t.Context(), []string{"backup", dir, "-"}, nil, fullDisk{}, io.Discard) == 0 || library(fullDisk{}, copycat.BackupOptions{}) == nil {
				t.Fatal("a backup to a full disk succeeded")
			}
			expectCommand(t, "", 0, "backed up", "backup", "-structure", "name:map", dir, "-")
			expectCommand(t, "", 0, "backed up", "backup", "-allow-incomplete", dir, "-")
			noError(t, library(io.Discard, copycat.BackupOptions{Structures: []copycat.ID{*copycat.NamedID("map")}}),
				library(io.Discard, copycat.BackupOptions{AllowIncomplete: true}))
			if got := lastBackup(t, cc); got != 0 {
				t.Fatalf("after failed and partial backups the metric is %d", got)
			}

			before := time.Now().Unix()
			if through == "command" {
				expectCommand(t, "", 0, "backed up", "backup", dir, filepath.Join(t.TempDir(), "backup"))
			} else {
				noError(t, library(io.Discard, copycat.BackupOptions{}))
			}
			recorded := lastBackup(t, cc)
			if recorded < before || recorded > time.Now().Unix() {
				t.Fatalf("the metric is %d, but the backup began at %d", recorded, before)
			}
			cc.Shutdown()
			if got := lastBackup(t, start(t, cfg)); got != recorded {
				t.Errorf("a restart changed the metric from %d to %d", recorded, got)
			}
		})
	}
}
