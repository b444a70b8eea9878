package compare

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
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

// Build makes a system's program, from the source tree that the current directory is in, and returns its path.
func Build(ctx context.Context, into, system string) (string, error) {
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
	return build(ctx, root, into, system)
}

// build makes a system's program, and returns its path.
func build(ctx context.Context, root, into, system string) (program string, err error) {
	program = filepath.Join(into, system)
	switch {
	case slices.Contains(releases, system):
		err = buildRelease(ctx, root, system, program)
	case system == copycat:
		err = runTool(ctx, filepath.Join(root, "bench"), "go", "build", "-o", program, ".")
	default:
		err = runTool(ctx, filepath.Join(root, "bench", "peers", system), "go", "build", "-o", program, ".")
	}
	if err != nil {
		return "", fmt.Errorf("build %s: %w", system, err)
	}
	return program, nil
}

func runTool(ctx context.Context, dir, name string, args ...string) error {
	cmd := exec.CommandContext(ctx, name, args...)
	cmd.Dir = dir
	if said, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w: %s", name, err, why(string(said), dir))
	}
	return nil
}
