package main

import (
	"context"
	"crypto/sha256"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"sync"

	"github.com/copycat-replication/copycat/internal/testing/released"
)

const (
	workingTree  = "tree"
	tablePackage = "internal/testing/events/table"
	// limitsFile has no effect on the results, so a change to it keeps the cache.
	limitsFile = "limits_test.go"
)

// build is the table's test binary around one version of the library.
type build struct {
	name    string
	dir     string       // temporary
	cache   string       // the directory of its results, or empty if they are not kept
	compile func() error // does its work once
}

func newBuild(ctx context.Context, name, scratch string) (*build, error) {
	root, err := command(ctx, "", "go", "list", "-m", "-f", "{{.Dir}}")
	if err != nil {
		return nil, err
	}
	b := &build{name: name}
	if b.dir, err = os.MkdirTemp(scratch, ""); err != nil {
		return nil, err
	}
	if name == workingTree {
		b.compile = sync.OnceValue(func() error { return b.compileIn(ctx, root) })
		return b, nil
	}
	commit, err := resolve(ctx, name)
	if err != nil {
		return nil, err
	}
	b.compile = sync.OnceValue(func() error {
		if err := checkOut(ctx, root, commit, b.dir); err != nil {
			return err
		}
		return b.compileIn(ctx, b.dir)
	})
	b.cache, err = cacheDir(root, commit)
	return b, err
}

func (b *build) binary() string { return filepath.Join(b.dir, "table.test") }

func (b *build) compileIn(ctx context.Context, module string) error {
	// With -trimpath the build cache serves every temporary directory.
	_, err := command(ctx, module, "go", "test", "-c", "-tags=system", "-trimpath", "-vet=off", "-ldflags=-s", "-o", b.binary(), "./"+tablePackage)
	if err != nil {
		return fmt.Errorf("the table does not compile on %s: %w", b.name, err)
	}
	return nil
}

// resolve returns the commit of a release's number or of a git revision.
func resolve(ctx context.Context, name string) (string, error) {
	for _, release := range released.All {
		if release.Number == name {
			return release.Commit, nil
		}
	}
	commit, err := command(ctx, "", "git", "rev-parse", "--verify", "--end-of-options", name+"^{commit}")
	if err != nil {
		return "", fmt.Errorf("%q is neither a release nor a commit: %w", name, err)
	}
	return commit, nil
}

// checkOut writes a commit to dir, with the working tree's table.
func checkOut(ctx context.Context, root, commit, dir string) error {
	archive := filepath.Join(dir, "commit.tar")
	if _, err := command(ctx, root, "git", "archive", "--worktree-attributes", "-o", archive, commit, ":!bench", ":!*/testdata/*", ":!"+tablePackage); err != nil {
		return err
	}
	if _, err := command(ctx, dir, "tar", "-xf", archive); err != nil {
		return err
	}
	return os.CopyFS(filepath.Join(dir, tablePackage), os.DirFS(filepath.Join(root, tablePackage)))
}

// cacheDir creates the directory for a commit's results with today's table and Go version.
func cacheDir(root, commit string) (string, error) {
	files, err := os.ReadDir(filepath.Join(root, tablePackage))
	if err != nil {
		return "", err
	}
	inputs := []byte(runtime.Version())
	for _, file := range files {
		if file.Name() == limitsFile || filepath.Ext(file.Name()) != ".go" {
			continue
		}
		source, err := os.ReadFile(filepath.Join(root, tablePackage, file.Name()))
		if err != nil {
			return "", err
		}
		inputs = append(inputs, source...)
	}
	cache, err := os.UserCacheDir()
	if err != nil {
		return "", err
	}
	dir := filepath.Join(cache, "copycat", "events", fmt.Sprintf("%.12s-%.6x", commit, sha256.Sum256(inputs)))
	return dir, os.MkdirAll(dir, 0o700)
}

// command runs a program in dir and returns its standard output.
func command(ctx context.Context, dir, program string, args ...string) (string, error) {
	var stderr strings.Builder
	cmd := exec.CommandContext(ctx, program, args...)
	cmd.Dir, cmd.Stderr = dir, &stderr
	output, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("%s: %w\n%s%s", filepath.Base(program), err, output, &stderr)
	}
	return strings.TrimSpace(string(output)), nil
}
