package archive

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/fault"
	"github.com/copycat-replication/copycat/internal/node"
	"github.com/copycat-replication/copycat/internal/node/config/nodeconfig"
	"github.com/copycat-replication/copycat/internal/node/config/setting"
	"github.com/copycat-replication/copycat/internal/text/usertext"
)

// refusalRetry is the pause after an error that ends Run.
const refusalRetry = 10 * time.Second

// RegisterFlags gives a program the archive of copycat serve. It defines -archive and -archive-keep on fs, with the
// variables COPYCAT_ARCHIVE and COPYCAT_ARCHIVE_KEEP. Call it before [copycat.Config.ParseFlags], which then also
// reads them from the configuration file, and reports bad values before the node starts.
//
// openURL opens a location that is not a directory. Pass s3.Open, or nil to accept only directories and link no S3 code.
//
// The values false, off, no and none mean no archive, unless a directory of that name already holds one.
//
// Call start once the node runs. Without an archive it does nothing. Otherwise it returns at once, and [Run] works in
// the background until [copycat.CopyCat.Shutdown], which waits for the last round. A store that refuses the
// archive does not stop the node: the nodes report [copycat.ConditionArchiveFailed], and it is tried again every 10 s.
// start fails with [copycat.ErrConfig] if the program has a flag of either name, and with [copycat.ErrClosed] after Shutdown.
func RegisterFlags(fs *flag.FlagSet, openURL func(string) (Store, error)) (start func(copycat.CopyCat) error) {
	if fs.Lookup("archive") != nil || fs.Lookup("archive-keep") != nil {
		return func(copycat.CopyCat) error {
			return fault.Config("-archive or -archive-keep was already defined when archive.RegisterFlags was called")
		}
	}
	f := &flagValues{openURL: openURL}
	kinds := "a directory or s3://BUCKET/PREFIX"
	if openURL == nil {
		kinds = "a directory"
	}
	settings := setting.Attach(fs, nodeconfig.Prefix, []setting.Setting{
		{Name: "archive", Parse: f.parseLocation, Usage: "archive the cluster continuously to this `location`, " + kinds + ", or off; the same on every node"},
		{Name: "archive-keep", Parse: f.parseKeep, Default: "168h", Usage: "keep every moment of this `time` restorable, such as 36h or 30d"},
	})
	return func(cc copycat.CopyCat) error {
		if err := settings.ApplyUnlessAdopted(os.LookupEnv); err != nil {
			return fault.Config("%w", err)
		}
		return f.start(cc)
	}
}

// flagValues is what the flags of RegisterFlags have said.
type flagValues struct {
	openURL func(string) (Store, error)
	located bool  // -archive has a value, which may be invalid
	store   Store // nil: no archive
	doubt   error // the location is probably a mistake, which only a node with data accepts
	// notice is logged for a directory with a name such as "on". That archive works, so the node starts and stays healthy.
	notice string
	keep   time.Duration
}

// parseLocation does not quote a URL in its errors, because it may hold a secret.
func (f *flagValues) parseLocation(text string) (err error) {
	text = strings.TrimSpace(text)
	if f.located = text != ""; !f.located {
		return nil
	}
	if usertext.IsOff(text) {
		f.continueEarlierArchive(text)
		return nil
	}
	dir, isDir := setting.Directory(text)
	switch {
	case isDir:
		f.store = Dir(dir)
	case f.openURL == nil:
		return errors.New("this program can archive only to a directory")
	default:
		if f.store, err = f.openURL(text); err != nil {
			return err
		}
	}
	if what := usertext.LiteralPath(text); what != "" {
		f.doubt = usertext.Ambiguous("the archive's location is taken literally, and contains " + what)
	} else if usertext.IsSwitch(text) {
		f.notice = fmt.Sprintf("-archive takes a location, so %s names a directory: give a path or a URL, or write ./%[1]s if that is meant", text)
	}
	return f.doubt
}

// continueEarlierArchive keeps up an archive that an earlier release has begun in a directory with a name such as "off".
// Someone may rely on it for restores. A new node accepts it too, because it may have replaced one of the archivers.
func (f *flagValues) continueEarlierArchive(dir string) {
	if _, err := os.Stat(filepath.Join(dir, idObject)); err != nil {
		return
	}
	f.store = Dir(dir)
	f.notice = fmt.Sprintf("-archive %s means no archive, but the directory ./%[1]s holds one, which is continued: "+
		"write ./%[1]s to keep it, or else restart without -archive and run copycat archive -end", dir)
}

func (f *flagValues) parseKeep(text string) error {
	if f.keep, _ = usertext.Span(text); f.keep == 0 {
		return fmt.Errorf("%s is not a positive duration such as 36h or 30d", usertext.Quote(text))
	}
	if !f.located {
		return errors.New("it needs -archive")
	}
	return nil
}

func (f *flagValues) start(cc copycat.CopyCat) error {
	store := f.store
	if store == nil {
		return nil
	}
	n, err := node.Of(cc)
	if err != nil {
		return err
	}
	if n.Closed() {
		return fmt.Errorf("archive: %w", copycat.ErrClosed)
	}
	if f.notice != "" {
		n.Archiving().Log.Warn(f.notice)
	}
	if f.doubt != nil {
		cause := fault.Config("%w", f.doubt)
		n.WarnOfConfig(nodeconfig.Warning{Cause: cause, Remedy: "write the location that was meant in -archive, and restart the node"})
		store = doubtfulStore{store, cause}
	}
	ctx, done := n.UntilShutdown(context.Background())
	go func() {
		defer done()
		for {
			err := Run(ctx, cc, store, Options{Keep: f.keep})
			if ctx.Err() != nil || errors.Is(err, copycat.ErrClosed) {
				return
			}
			n.Archiving().Log.Error("cannot archive; trying again", "error", err)
			if !sleep(ctx, refusalRetry) {
				return
			}
		}
	}()
	return nil
}

// doubtfulStore continues an archive that a release has begun at a doubtful location, and begins none there.
type doubtfulStore struct {
	Store
	cause error
}

func (s doubtfulStore) Read(ctx context.Context, name string) ([]byte, error) {
	object, err := s.Store.Read(ctx, name)
	if name == idObject && errors.Is(err, fs.ErrNotExist) {
		return nil, s.cause
	}
	return object, err
}
