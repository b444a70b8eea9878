package main

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/archive"
	"github.com/copycat-replication/copycat/cmd/copycat/internal/display"
	"github.com/copycat-replication/copycat/internal/text/usertext"
)

// restoreSource is what restore reads: a backup file, standard input, or a moment of an archive.
type restoreSource struct {
	point   archive.Point
	hasTime bool
	fixed   time.Time // selects the same moment later, unlike 10m or latest; zero for a backup file
	chosen  string    // says which moment of an archive was opened
}

func (s *restoreSource) defineFlags(flags *flag.FlagSet) {
	flags.Func("at", "restore an archive as of this `time`: latest (the default), a span before now such as 10m, or 2026-03-01T09:30:00Z", func(text string) (err error) {
		s.point.Time, err = usertext.Moment(text, time.Now())
		s.hasTime = true
		return err
	})
	flags.StringVar(&s.point.Timeline, "timeline", "", "the archive's timeline with this `name`, if several cover the time")
}

// isArchive reports whether open has opened an archive.
func (s *restoreSource) isArchive() bool { return !s.fixed.IsZero() }

func (s *restoreSource) open(ctx context.Context, t *task, location string, opt copycat.RestoreOptions) (io.ReadCloser, error) {
	info, err := os.Stat(location)
	isFile := location == "-" || err == nil && !info.IsDir()
	switch wantsArchive := s.hasTime || s.point.Timeline != ""; {
	case isFile && wantsArchive:
		return nil, usageError(t.flags, "-at and -timeline need an archive; a backup file has only one moment")
	case location == "-":
		return io.NopCloser(t.in), nil
	case isFile, err != nil && !wantsArchive && !strings.Contains(location, "://"):
		return os.Open(location)
	}
	store, err := openStore(location)
	if err != nil {
		return nil, usageError(t.flags, err.Error())
	}
	s.point.Structures, s.point.AllowIncomplete = opt.Structures, opt.AllowIncomplete
	r, err := archive.Open(ctx, store, s.point)
	if e, ok := errors.AsType[*archive.AmbiguousError](err); ok {
		return nil, timelineChoice{store, e}
	}
	if errors.Is(err, copycat.ErrBackupIncomplete) && !opt.AllowIncomplete {
		err = fmt.Errorf("%w; -allow-incomplete accepts that", err)
	} else if e, ok := errors.AsType[*archive.NotCoveredError](err); ok && e.After.IsZero() && e.Time.Sub(e.Before) < time.Minute {
		err = fmt.Errorf("%w; an idle cluster is archived once a minute, so use that moment or try again later", err)
	}
	if err != nil {
		return nil, printableError{fmt.Errorf("%s: %w", store, err)}
	}
	s.fixed = cmp.Or(s.point.Time, r.Time)
	s.chosen = fmt.Sprintf("the moment is %s of timeline %s\n", exactTime(r.Time), display.Printable(r.Timeline))
	for _, stale := range r.Stale {
		name := display.Printable(cmp.Or(stale.Name, stale.ID.String()))
		if stale.Archived.IsZero() {
			s.chosen += fmt.Sprintf("%s is left out: it had not been archived yet\n", name)
		} else {
			s.chosen += fmt.Sprintf("%s is older: it is complete only up to %s\n", name, exactTime(stale.Archived))
		}
	}
	return r, nil
}
