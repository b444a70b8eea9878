package copycatbolt

import "errors"

// Errors of Propose.
var (
	// ErrRejected means that the Apply function has returned an error or has panicked. The change had no effect on
	// any copy. The function's error is wrapped too.
	ErrRejected = errors.New("change rejected")
	// ErrPanicked comes with ErrRejected if the Apply function has panicked. The text has the value and the stack.
	ErrPanicked = errors.New("the Apply function has panicked")
)

// ErrConflict means that the context of Update has ended while other transactions kept changing what it read.
// The update has had no effect.
var ErrConflict = errors.New("the transaction has conflicted with others")

// ErrOldVersion means that the database was migrated to a later version than this program has: see [WithVersion].
// The write has had no effect. Upgrade the program.
var ErrOldVersion = errors.New("the program is older than the database, and must be upgraded to write")

// ErrUnknownChange means that this version of the program cannot decode a committed change, or lacks one of its JSON fields
// that is not null. An Apply function can return it too, for a kind of change that a newer version may know.
// It is no rejection: the copy stops before that change, and continues once a version runs that knows it.
// A snapshot does not take it past the change either, unless you remove its file.
var ErrUnknownChange = errors.New("this version of the program does not know the change")

// Errors of Open. The file stays as it is.
var (
	// ErrLocked means that the file is open elsewhere, in this process or another one.
	ErrLocked = errors.New("the database is open elsewhere")
	// ErrCorrupt means that the file is no bbolt database, or is corrupt. Open reads only a few pages, so corruption can
	// also stop the copy later. If other copies exist, move the file away, and Open fetches a new one.
	ErrCorrupt = errors.New("the file is corrupt, or is no bbolt database")
	// ErrFormat means that the structure holds something other than a bbolt database, or that a newer version of
	// this package has written the file or the snapshot.
	ErrFormat = errors.New("unknown format")
)
