// Package table measures what ordinary events cost a cluster in three sites, in virtual time.
//
// A row is named EVENT/LAYOUT/STATE. It founds a cluster, fills a map in site a, and stages the event while a program
// in site b writes to the map. TestTable plays every row, and TestLimits holds a few to fixed limits.
//
// The command in the parent folder copies this package into releases, so it may import only the public API.
package table

import "time"

// Cost is what one run of a row has measured.
type Cost struct {
	LongestWrite time.Duration // in site b, which no event takes down
	Pauses       int           // the writes there that took over 750 ms
	UntilCurrent time.Duration // until the new or returning copy has served a linearizable read
	WANBytes     int           // sent between sites, without gossip
	Elections    int           // the map's new terms, including leadership transfers
	BackupBytes  int
	// SettledWrite and SettledRead are medians after the leader has had time to move. Only rows on placement have them.
	SettledWrite, SettledRead time.Duration
}

// Result is an element of the JSON array that TestTable writes to the file in -table.out.
type Result struct {
	Row string
	Cost
}
