package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"go/ast"
	"go/build"
	"go/parser"
	"go/token"
	"io/fs"
	"maps"
	"os"
	"os/exec"
	"path"
	"regexp"
	"slices"
	"strings"
)

var testName = regexp.MustCompile(`^(Test|Fuzz|Example)($|\P{Ll})`)

// testID leaves out the file, so that a test which only moves within its package has not changed.
type testID struct{ dir, name string }

// selectTests returns the names of the tests to repeat, by folder.
func selectTests(ctx context.Context, o *options) (map[string][]string, error) {
	specs, err := pathspecs(o.folders)
	if err != nil {
		return nil, err
	}
	tracked, before := []string{"ls-files"}, make(map[testID]string)
	if o.since != "" {
		tracked = []string{"diff", "--name-only", "--no-renames", o.since}
		if before, err = testsAt(ctx, o.since, specs); err != nil {
			return nil, err
		}
	}
	files, trackedErr := gitFiles(ctx, specs, tracked...)
	untracked, untrackedErr := gitFiles(ctx, specs, "ls-files", "--others", "--exclude-standard")
	now, readErr := testsOnDisk(append(files, untracked...))
	if err := errors.Join(trackedErr, untrackedErr, readErr); err != nil {
		return nil, err
	}
	selected := make(map[string][]string)
	for test, text := range now {
		if text != before[test] && o.names.MatchString(test.name) {
			selected[test.dir] = append(selected[test.dir], test.name)
		}
	}
	for names := range maps.Values(selected) {
		slices.Sort(names)
	}
	return selected, nil
}

// pathspecs returns git's patterns for the test files in some folders, or in all.
func pathspecs(folders []string) ([]string, error) {
	if len(folders) == 0 {
		folders = []string{"./..."}
	}
	specs := []string{":(glob,exclude)**/testdata/**"}
	for _, folder := range folders {
		dir, isTree := strings.CutSuffix(folder, "/...")
		if _, err := os.ReadDir(dir); err != nil {
			return nil, err
		}
		if isTree {
			dir += "/**"
		}
		specs = append(specs, ":(glob)"+path.Join(dir, "*_test.go"))
	}
	return specs, nil
}

// testsAt returns the text that a commit has for the tests in the files that have changed since.
func testsAt(ctx context.Context, commit string, specs []string) (map[testID]string, error) {
	files, err := gitFiles(ctx, specs, "diff", "--name-only", "--no-renames", "--diff-filter=MD", commit)
	if err != nil {
		return nil, err
	}
	tests := make(map[testID]string)
	for _, file := range files {
		source, err := git(ctx, "show", commit+":"+file)
		if err != nil {
			return nil, err
		}
		if err := addTests(tests, file, source); err != nil {
			return nil, err
		}
	}
	return tests, nil
}

// testsOnDisk returns the text of the tests in those files that exist and that build on this system.
func testsOnDisk(files []string) (map[testID]string, error) {
	target := build.Default
	target.BuildTags = []string{systemTag}
	tests := make(map[testID]string)
	for _, file := range files {
		source, err := os.ReadFile(file)
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		builds, matchErr := target.MatchFile(path.Split(file))
		if err = errors.Join(err, matchErr); err == nil && builds {
			err = addTests(tests, file, source)
		}
		if err != nil {
			return nil, err
		}
	}
	return tests, nil
}

func addTests(tests map[testID]string, file string, source []byte) error {
	parsed, err := parser.ParseFile(token.NewFileSet(), file, source, parser.SkipObjectResolution)
	if err != nil {
		return err
	}
	for _, decl := range parsed.Decls {
		f, ok := decl.(*ast.FuncDecl)
		if !ok || f.Recv != nil || !testName.MatchString(f.Name.Name) {
			continue
		}
		name, text := f.Name.Name, string(source[f.Pos()-parsed.FileStart:f.End()-parsed.FileStart])
		isOnlyCompiled := strings.HasPrefix(name, "Example") && !strings.Contains(strings.ToLower(text), "output:")
		if name != "TestMain" && !isOnlyCompiled {
			tests[testID{path.Dir(file), name}] = text
		}
	}
	return nil
}

// gitFiles runs a git command that lists files.
func gitFiles(ctx context.Context, specs []string, args ...string) ([]string, error) {
	out, err := git(ctx, slices.Concat(args, []string{"-z", "--"}, specs)...)
	return strings.FieldsFunc(string(out), func(r rune) bool { return r == 0 }), err
}

func git(ctx context.Context, args ...string) ([]byte, error) {
	var stderr bytes.Buffer
	cmd := exec.CommandContext(ctx, "git", args...)
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("git %s: %w: %s", args[0], err, bytes.TrimSpace(stderr.Bytes()))
	}
	return out, nil
}
