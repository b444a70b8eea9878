package wal

import "time"

// Recovery reads the whole log, and delivery reads it again. Through the page cache, the second read needs no disk.
// But to fill the cache takes longer than two reads from a fast disk, above all in a virtual machine.
const (
	// bypassEntrySize is the mean size from which entries are worth reads of their own. Smaller ones need the cache.
	bypassEntrySize = 32 << 10
	// fastDiskRate is in bytes a second. A disk may fall behind that rate by fastDiskGrace.
	fastDiskRate  = 500 << 20
	fastDiskGrace = 250 * time.Millisecond
)

// cacheBypass decides which segments recovery reads past the page cache.
type cacheBypass struct {
	bytes int64 // read that way so far
	took  time.Duration
}

// suits reports whether to bypass the cache after a segment that was just recovered.
func (b *cacheBypass) suits(previous *segment) bool {
	return previous.live > 0 && previous.liveBytes/int64(previous.live) >= bypassEntrySize && b.isDiskFast()
}

func (b *cacheBypass) isDiskFast() bool {
	return (b.took - fastDiskGrace).Seconds() <= float64(b.bytes)/fastDiskRate
}
