package copycatbolt

import (
	"fmt"
	"runtime/debug"
)

// catchCorruption turns bbolt's panics, and faults in its memory map, into ErrCorrupt. It is for this package's own code.
func catchCorruption(do func() error) (err error) {
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("%w: %v", ErrCorrupt, p)
		}
	}()
	return do()
}

// run calls a function of the program with the transaction. If a read of the file has panicked, the error is ErrCorrupt,
// even if the function has recovered. Any other panic is the function's own, and passes.
func (tx *Tx) run(do func(*Tx) error) (err error) {
	o := tx.overlay
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	defer func() {
		if o.hasMetCorruption() {
			err = fmt.Errorf("%w: %v", ErrCorrupt, recover())
		}
	}()
	return do(tx)
}

// runRecovering is run, but returns the function's own panic as ErrPanicked.
func (tx *Tx) runRecovering(do func(*Tx) error) (err error) {
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("%w: %v\n%s", ErrPanicked, p, debug.Stack())
		}
	}()
	return tx.run(do)
}

// hasMetCorruption must not be called during a read of the file.
func (o *overlay) hasMetCorruption() bool { return o.inFile > 0 }
