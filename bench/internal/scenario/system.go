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
func (s *system) command(ctx context.Context, dir string) (_ []string, err error) {
	program := s.name
	switch {
	case s.name == ownSystem:
		program, err = os.Executable()
	case !strings.ContainsRune(s.name, os.PathSeparator):
		program, err = compare.Build(ctx, dir, s.name)
	}
	return append([]string{program}, strings.Fields(s.flags)...), err
}
