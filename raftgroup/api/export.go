package api

// ExportInfo describes an exported structure.
type ExportInfo struct {
	Commits uint64
	Options Options
	Bytes   int64 // approximate size of the stream
}
