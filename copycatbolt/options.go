package copycatbolt

import "github.com/copycat-replication/copycat"

// Option configures Open and OpenDatabase.
type Option func(*options)

type options struct {
	imports   bool
	noDigest  bool
	codec     any // a copycat.Codec of the type that WithCodec was called with
	version   uint64
	onChange  func(Changes)
	placement []copycat.AllocationOption
}

func collect(opts []Option) (o options) {
	for _, opt := range opts {
		if opt != nil {
			opt(&o)
		}
	}
	return o
}

// WithImport makes an existing database, of any size, the content of a new structure. Every process may always pass it:
//
//   - It has no effect on a file that is already a copy, of any structure. To import that anew, use Export.
//   - With a missing or empty file, Open creates no structure. It waits until another process has imported one, or ctx ends.
//   - If the structure exists and was imported from the same data, the file becomes a copy of it. That completes an
//     import that a crash has interrupted. If it began with other data, the error is copycat.ErrExistingData.
//
// The importing node must not be NonVoting, and needs disk space for a snapshot and for a second file.
func WithImport() Option { return func(o *options) { o.imports = true } }

// WithCodec replaces copycat.DefaultCodec for the changes. C must be the type of change that Open's function takes.
func WithCodec[C any](codec copycat.Codec[C]) Option { return func(o *options) { o.codec = codec } }

// WithPlacement places the structure if Open creates it. An existing structure keeps its placement.
func WithPlacement(placement ...copycat.AllocationOption) Option {
	return func(o *options) { o.placement = append(o.placement, placement...) }
}

// WithVersion declares the latest version of the database that the program can write, which is zero by default.
// [Database.Migrate] brings the database to that version. With it, Propose fails as Update does beside release 0.15.
func WithVersion(version uint64) Option { return func(o *options) { o.version = version } }

// WithChangeHandler has handle called after each transaction that changes the local file, whichever process wrote, and
// after a snapshot has replaced the file. Use it to invalidate a cache. The calls come one at a time, and begin during Open.
//
// handle returns before the writes that it reports return in this process, and before the reads that wait for them begin.
// So it must be quick, and may call the database only to read with copycat.LocalRead. A key may be reported without having changed.
func WithChangeHandler(handle func(Changes)) Option { return func(o *options) { o.onChange = handle } }

// WithoutDigest turns the comparison of this copy with the others off. That comparison reads no data, and costs nothing.
func WithoutDigest() Option { return func(o *options) { o.noDigest = true } }
