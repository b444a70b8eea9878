package scenario

import (
	"context"
	"flag"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/copycat-replication/copycat/bench/internal/compare"
	"github.com/copycat-replication/copycat/bench/internal/report"
)

const ownSystem = "copycat"

// system is what runs in the nodes' processes.
type system struct {
	name  string // or the path of its program
	flags string
}

func (s *system) addFlags(f *flag.FlagSet) {
	f.StringVar(&s.name, "system", ownSystem, "`name` of the system: copycat, or one of bench/peers, which is built then; or the path of such a program")
	f.StringVar(&s.flags, "system-flags", "", "that system's own `flags`, with spaces between them, such as \"-log info\" for copycat. They override\nthe settings of the published runs, which a peer gets by default")
}

// command is the command line of a node. What has to be built for it goes into dir.
func (s *system) command(ctx context.Context, dir string, setup compare.Setup) ([]string, error) {
	program, err := s.program(ctx, dir, compare.Platform{})
	return append([]string{program}, s.arguments(setup)...), err
}

// arguments are the flags of a node. The user's come last, so they win.
func (s *system) arguments(setup compare.Setup) []string {
	return slices.Concat(setup.Flags(s.name), strings.Fields(s.flags))
}

// check returns an error if a run has gone wrong. During a failover, the peers leave it to their callers to retry.
func (s *system) check(r *report.Result) error {
	mayFail := r.Measure == report.KindFailover && !compare.IsCopyCat(s.name)
	switch e := r.Errors; {
	case e.Broken > 0:
		return fmt.Errorf("%d changes were lost, repeated or out of order", e.Broken)
	case e.Unfinished > 0:
		return fmt.Errorf("%d proposals got no answer", e.Unfinished)
	case e.Failed > 0 && !mayFail:
		return fmt.Errorf("%d proposals failed", e.Failed)
	}
	return nil
}

// program is the path of the system's program for a platform. One that the user has named is taken as it is.
func (s *system) program(ctx context.Context, dir string, target compare.Platform) (string, error) {
	switch {
	case strings.ContainsRune(s.name, os.PathSeparator):
		return s.name, nil
	case s.name == ownSystem && target == compare.Platform{}:
		return os.Executable()
	}
	return compare.Build(ctx, dir, s.name, target)
}
