package houserules

import (
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/copycat-replication/copycat/internal/testing/golden"
)

// shownOutput finds a block of output in a page, with the name of its golden file.
var shownOutput = regexp.MustCompile("(?s)<!-- golden:(\\S+) -->\n(?:```text\n(.*?)```)?")

// shownCall finds where a script keeps an output for the manual: see testdata/commands/prelude.sh.
var shownCall = regexp.MustCompile(`(?m)(?:^|\| )shown (\S+)`)

// sampleFolders hold the output of real commands. TestCommandsWork checks the first, and .ci/s3 the second.
var sampleFolders = []string{"internal/testing/houserules/testdata/golden/manual", "cmd/copycat/testdata/golden/manual"}

// TestPagesShowGoldenOutput checks that each marked block equals its golden file, and that each such file is shown.
func TestPagesShowGoldenOutput(t *testing.T) {
	t.Parallel()
	files, shown := map[string]string{}, map[string]bool{}
	for _, folder := range sampleFolders {
		entries, err := fs.ReadDir(os.DirFS(moduleRoot), folder)
		if err != nil {
			t.Fatal(err)
		}
		for _, entry := range entries {
			files[strings.TrimSuffix(entry.Name(), ".txt")] = path.Join(folder, entry.Name())
		}
	}
	for page, text := range manual(t) {
		for _, match := range shownOutput.FindAllStringSubmatch(text, -1) {
			name, block := match[1], match[2]
			shown[name] = true
			if file, ok := files[name]; !ok {
				t.Errorf("%s shows the output %s, which has no golden file", page, name)
			} else if want := readFile(t, file); block != want {
				t.Errorf("%s: the block after golden:%s differs from %s:\n%s", page, name, file, want)
			}
		}
	}
	for name, file := range files {
		if !shown[name] {
			t.Errorf("no page shows %s", file)
		}
	}
}

// compareShown compares what a script in dir has passed to "shown" with the golden files. Each call must have run.
func compareShown(t *testing.T, script, dir string) {
	t.Helper()
	for _, call := range shownCall.FindAllStringSubmatch(script, -1) {
		output, err := os.ReadFile(filepath.Join(dir, "shown", call[1]))
		if err != nil {
			t.Fatal(err)
		}
		golden.CompareSample(t, call[1], strings.ReplaceAll(string(output), dir+"/lib/", "/var/lib/"))
	}
}
