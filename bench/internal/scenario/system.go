package scenario

import (
	"context"
	"flag"
	"os"
	"strings"

	"github.com/copycat-replication/copycat/bench/internal/compare"
)

const ownSystem = "copycat"

// system is what runs in the nodes' processes.
type system struct {
	name  string // or the path of its program
	flags string
}

func (s *system) addFlags(f *flag.FlagSet) {
	f.StringVar(&s.name, "system", ownSystem, "`name` of the system: copycat, or one of bench/peers, which is built then; or the path of such a program")
	f.StringVar(&s.flags, "system-flags", "", "that system's own `flags`, with spaces between them, such as \"-log info\" for copycat")
}

// command is the command line of a node. What has to be built for it goes into dir.
func (s *system) command(ctx context.Context, dir string) ([]string, error) {
	program, err := s.program(ctx, dir, compare.Platform{})
	return append([]string{program}, strings.Fields(s.flags)...), err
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
