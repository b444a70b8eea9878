package measure

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/copycat-replication/copycat/internal/vfs"
)

// Machine is what a figure depends on beside the code.
type Machine struct {
	Cores      int     `json:"cores"`
	GoMaxProcs int     `json:"gomaxprocs"`
	GoVersion  string  `json:"go_version"`
	System     string  `json:"system"` // operating system and architecture
	Kernel     string  `json:"kernel,omitempty"`
	Processor  string  `json:"processor,omitempty"`
	Memory     uint64  `json:"memory_bytes,omitempty"`
	FileSystem string  `json:"file_system,omitempty"` // of the nodes' directories
	Load       float64 `json:"load_average"`          // of one minute, before the run
	// SyncP50 is the median of small writes, each followed by an fdatasync, in
	// microseconds: the floor of a durable commit's latency.
	SyncP50 float64 `json:"fdatasync_p50_us"`
	SyncMax float64 `json:"fdatasync_max_us"`
	// DiskRate is what the disk takes of three files side by side, in blocks of
	// 256 KiB, each of them synced, in bytes a second: the ceiling of
	// three logs' throughput.
	DiskRate float64 `json:"disk_bytes_per_second,omitempty"`
}

const (
	syncs     = 100
	syncBytes = 4096

	rateFiles    = 3
	rateFileSize = 16 << 20
	rateBlock    = 256 << 10
	rateFor      = 150 * time.Millisecond
)

// ReadMachine reads the facts, and measures the disk under dir.
func ReadMachine(dir string) (Machine, error) {
	m := Machine{
		Cores: runtime.NumCPU(), GoMaxProcs: runtime.GOMAXPROCS(0), GoVersion: runtime.Version(),
		System: runtime.GOOS + "/" + runtime.GOARCH,
	}
	readMachine(&m, dir)
	took, err := measureSyncs(dir)
	if err != nil {
		return m, err
	}
	m.SyncP50 = micros(took[len(took)/2])
	m.SyncMax = micros(took[len(took)-1])
	m.DiskRate, err = measureRate(dir)
	return m, err
}

func micros(d time.Duration) float64 { return float64(d) / float64(time.Microsecond) }

// measureRate writes as three logs do at their best: past the page cache, into blocks that were
// written before. Through the cache, into new blocks, a disk takes half as much, which is no ceiling.
func measureRate(dir string) (rate float64, err error) {
	var files [rateFiles]vfs.File
	for i := range files {
		name := filepath.ToSlash(filepath.Join(dir, fmt.Sprintf("rate%d.probe", i)))
		if files[i], err = (vfs.OS{}).Create(name); err != nil {
			return 0, fmt.Errorf("measure the disk's rate: %w", err)
		}
		defer func() { err = errors.Join(err, files[i].Close(), os.Remove(name)) }()
		vfs.WriteDirectly(files[i])
	}
	for _, span := range []time.Duration{0, rateFor} { // the first pass gives the files their blocks
		var (
			wg      sync.WaitGroup
			errs    [rateFiles]error
			written atomic.Int64
		)
		began := time.Now()
		for i, f := range files {
			wg.Go(func() { errs[i] = writeUntil(f, began.Add(span), &written) })
		}
		wg.Wait()
		if err := errors.Join(errs[:]...); err != nil {
			return 0, fmt.Errorf("measure the disk's rate: %w", err)
		}
		rate = float64(written.Load()) / time.Since(began).Seconds()
	}
	return rate, nil
}

// writeUntil writes a file round and round, once at least, and counts the bytes.
func writeUntil(f vfs.File, end time.Time, written *atomic.Int64) error {
	block := bytes.Repeat([]byte{1}, rateBlock)
	for at := int64(0); at < rateFileSize || time.Now().Before(end); at += rateBlock {
		block[0]++
		if _, err := f.WriteAt(block, at%rateFileSize); err != nil {
			return err
		}
		if err := f.SyncData(); err != nil {
			return err
		}
		written.Add(rateBlock)
	}
	return nil
}

// measureSyncs writes into a file that has its size already, as a log does
// that preallocates: a file that grows has its metadata synced each time.
func measureSyncs(dir string) (took []time.Duration, err error) {
	name := filepath.Join(dir, "fdatasync.probe")
	f, err := os.OpenFile(name, os.O_RDWR|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return nil, fmt.Errorf("measure the disk: %w", err)
	}
	defer func() {
		if cerr := f.Close(); err == nil && cerr != nil {
			err = fmt.Errorf("measure the disk: %w", cerr)
		}
		if rerr := os.Remove(name); err == nil && rerr != nil {
			err = fmt.Errorf("measure the disk: %w", rerr)
		}
	}()
	if _, err := f.Write(make([]byte, syncs*syncBytes)); err != nil {
		return nil, fmt.Errorf("measure the disk: %w", err)
	}
	if err := f.Sync(); err != nil {
		return nil, fmt.Errorf("measure the disk: %w", err)
	}
	data := make([]byte, 128)
	for i := range syncs {
		data[0] = byte(i + 1)
		began := time.Now()
		if _, err := f.WriteAt(data, int64(i)*syncBytes); err != nil {
			return nil, fmt.Errorf("measure the disk: %w", err)
		}
		if err := syncData(f); err != nil {
			return nil, fmt.Errorf("measure the disk: %w", err)
		}
		took = append(took, time.Since(began))
	}
	slices.Sort(took)
	return took, nil
}
