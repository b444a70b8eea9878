package compare

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

const module = "github.com/copycat-replication/copycat"

// errSource says that the source tree was not found.
var errSource = errors.New("run it inside the source tree of " + module)

// source finds the root of the source tree that the current directory is in.
func source(ctx context.Context) (string, error) {
	out, err := exec.CommandContext(ctx, "go", "list", "-m", "-f", "{{.Dir}}", module).Output()
	root := strings.TrimSpace(string(out))
	if err != nil || root == "" {
		return "", fmt.Errorf("%w: %w", errSource, err)
	}
	if _, err := os.Stat(filepath.Join(root, "bench", "peers")); err != nil {
		return "", fmt.Errorf("%w: %w", errSource, err)
	}
	return root, nil
}

var releaseConstant = regexp.MustCompile(`(?m)^const Number = "(.+)"$`)

// releaseOf names a source tree by the number that "copycat version" prints, and by its commit if git knows one.
func releaseOf(ctx context.Context, root string) (string, error) {
	file := filepath.Join(root, "internal", "sys", "release", "release.go")
	text, err := os.ReadFile(file)
	if err != nil {
		return "", err
	}
	found := releaseConstant.FindSubmatch(text)
	if found == nil {
		return "", fmt.Errorf("%s names no release", file)
	}
	name := string(found[1])
	if commit, err := exec.CommandContext(ctx, "git", "-C", root, "rev-parse", "--short=8", "HEAD").Output(); err == nil {
		name += " at " + strings.TrimSpace(string(commit))
		if runTool(ctx, root, "git", "diff", "--quiet", "HEAD", "--", "*.go", "*go.mod") != nil {
			name += ", modified"
		}
	}
	return name, nil
}

// Platform is what a program is built for, as GOOS and GOARCH name it. The zero value is this machine.
type Platform struct{ OS, Arch string }

// goBuild builds the main package in dir. A program for another machine is static, and has no debug information to copy.
// Without git's state in it, a program changes only with its source, which -resume relies on.
func (p Platform) goBuild(ctx context.Context, dir, program string, flags ...string) error {
	cmd := exec.CommandContext(ctx, "go", append([]string{"build", "-buildvcs=false", "-o", program}, flags...)...)
	if p != (Platform{}) {
		cmd.Args = append(cmd.Args, "-ldflags=-s -w")
		cmd.Env = append(os.Environ(), "GOOS="+p.OS, "GOARCH="+p.Arch, "CGO_ENABLED=0")
	}
	return runIn(dir, cmd)
}

// IsCopyCat reports whether a system's name, or the path that Build has returned for it, is that of CopyCat or its last release.
func IsCopyCat(system string) bool {
	name := filepath.Base(system)
	return name == copycat || name == lastRelease
}

// Build makes a system's program, from the source tree that the current directory is in, and returns its path.
func Build(ctx context.Context, into, system string, target Platform) (string, error) {
	if !slices.Contains(systems, system) {
		return "", fmt.Errorf("system: %q is none of %s", system, strings.Join(systems, ", "))
	}
	root, err := source(ctx)
	if err != nil {
		return "", err
	}
	if into, err = filepath.Abs(into); err != nil {
		return "", err
	}
	return build(ctx, root, into, system, target)
}

// build makes a system's program, and returns its path.
func build(ctx context.Context, root, into, system string, target Platform) (program string, err error) {
	program = filepath.Join(into, system)
	switch system {
	case lastRelease:
		err = buildRelease(ctx, root, system, program, target)
	case copycat:
		err = target.goBuild(ctx, filepath.Join(root, "bench"), program)
	case copycatbolt:
		err = target.goBuild(ctx, filepath.Join(root, "bench", "bolt"), program)
	default:
		err = target.goBuild(ctx, filepath.Join(root, "bench", "peers", system), program)
	}
	if err != nil {
		return "", fmt.Errorf("build %s: %w", system, err)
	}
	return program, nil
}

func runTool(ctx context.Context, dir, name string, args ...string) error {
	return runIn(dir, exec.CommandContext(ctx, name, args...))
}

func runIn(dir string, cmd *exec.Cmd) error {
	cmd.Dir = dir
	if said, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w: %s", cmd.Args[0], err, why(string(said), dir))
	}
	return nil
}
