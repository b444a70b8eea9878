package archive

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/fault"
	"github.com/copycat-replication/copycat/internal/node"
	"github.com/copycat-replication/copycat/internal/node/config/nodeconfig"
	"github.com/copycat-replication/copycat/internal/node/config/setting"
	"github.com/copycat-replication/copycat/internal/sys/pace"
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
// The values false, off, no and none mean no archive. They are refused if a directory of that name holds one.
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
		return checkNoArchiveIn(text)
	}
	if what := usertext.LiteralPath(text); what != "" {
		return fmt.Errorf("the archive's location would be taken literally, and contains %s: write the location itself, "+
			"and move an archive that is already there", what)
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
	if usertext.IsSwitch(text) {
		f.notice = fmt.Sprintf("-archive takes a location, so %s names a directory: give a path or a URL, or write ./%[1]s if that is meant", text)
	}
	return nil
}

// checkNoArchiveIn refuses a word such as "off" if it also names a directory with an archive, on which restores may rely.
func checkNoArchiveIn(dir string) error {
	if _, err := os.Stat(filepath.Join(dir, idObject)); err == nil {
		return fmt.Errorf("%s means no archive, but the directory ./%[1]s holds one: "+
			"write ./%[1]s to continue it, or else start without -archive and run copycat archive -end", dir)
	}
	return nil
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
	ctx, done := n.UntilShutdown(context.Background())
	go func() {
		defer done()
		for {
			err := Run(ctx, cc, store, Options{Keep: f.keep})
			if ctx.Err() != nil || errors.Is(err, copycat.ErrClosed) {
				return
			}
			n.Archiving().Log.Error("cannot archive; trying again", "error", err)
			if pace.Sleep(ctx, refusalRetry) != nil {
				return
			}
		}
	}()
	return nil
}
