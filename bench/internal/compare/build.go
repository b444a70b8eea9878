package compare

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"github.com/copycat-replication/copycat/bench/internal/report"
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

// sourceDir is where a system's program is.
func sourceDir(root, system string) string {
	switch system {
	case copycat:
		return filepath.Join(root, "bench")
	case report.Yardstick:
		return filepath.Join(root, "bench", system)
	}
	return filepath.Join(root, "bench", "peers", system)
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
func build(ctx context.Context, root, into, system string) (string, error) {
	program := filepath.Join(into, system)
	cmd := exec.CommandContext(ctx, "go", "build", "-o", program, ".")
	cmd.Dir = sourceDir(root, system)
	var said bytes.Buffer
	cmd.Stdout, cmd.Stderr = &said, &said
	if err := cmd.Run(); err != nil {
		return "", fmt.Errorf("build %s: %w: %s", system, err, why(said.String(), root))
	}
	return program, nil
}
