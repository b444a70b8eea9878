package houserules

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"text/template"
	"time"

	"github.com/copycat-replication/copycat/internal/testing/long"
)

// shellCommand finds the commands in a page's indented blocks, with their continuation lines.
var shellCommand = regexp.MustCompile(`(?m)^    ((?:go|copycat|kvstore|\./distmap|\./store|\./hello|export|kill|curl|kubectl|docker|systemctl|sysctl|modprobe|ssh|mkdir|set|gunzip|COPYCAT_\w+=\S+) (?:.*\\\n)*.*)$`)

// notRun has the beginnings of the commands that no script runs, and why.
var notRun = map[string]string{
	"go test":                          "it is a part of the test suite",
	"COPYCAT_LONG=1":                   "it is a part of the test suite",
	"go get":                           "it needs the published module, not this tree",
	"go run ./bench":                   "the benchmarks have their own tests",
	"go run ./internal/testing/events": "it takes minutes, and its rows run as tests",
	"kubectl":                          "it needs a Kubernetes cluster",
	"docker":                           "it needs a container engine",
	"systemctl":                        "it changes the machine",
	"sysctl":                           "it changes the machine",
	"modprobe":                         "it changes the machine",
	"ssh":                              "it needs another machine",
}

// manualCommands holds the shell commands of the user's pages, and whether a script has used each.
type manualCommands map[string]map[string]bool

func readCommands(t *testing.T) manualCommands {
	t.Helper()
	pages := manualCommands{}
	for file, text := range manual(t) {
		if file != "CONTRIBUTING.md" && file != releasePage && !strings.HasPrefix(file, "bench/") {
			pages[file] = map[string]bool{}
			for _, match := range shellCommand.FindAllStringSubmatch(fencedBlock.ReplaceAllString(text, ""), -1) {
				pages[file][match[1]] = false
			}
		}
	}
	return pages
}

// find returns the one command of a page that contains part.
func (m manualCommands) find(page, part string) (string, error) {
	var found []string
	for command := range m[page] {
		if strings.Contains(command, part) {
			found, m[page][command] = append(found, command), true
		}
	}
	if len(found) != 1 {
		return "", fmt.Errorf("%s has %d commands with %q", page, len(found), part)
	}
	return strings.NewReplacer(" /tmp/", " $PWD/tmp/", " /var/lib/", " $PWD/lib/").Replace(found[0]), nil
}

// scripts returns the scripts in testdata/commands, with the manual's commands in place of {{doc PAGE PART}}.
func (m manualCommands) scripts(t *testing.T) map[string]string {
	t.Helper()
	all, err := template.New("").Funcs(template.FuncMap{"doc": m.find}).ParseGlob("testdata/commands/*.sh")
	if err != nil {
		t.Fatal(err)
	}
	scripts := map[string]string{}
	for _, script := range all.Templates() {
		var text strings.Builder
		if err := script.Execute(&text, nil); err != nil {
			t.Fatal(err)
		}
		scripts[script.Name()] = text.String()
	}
	return scripts
}

func TestEveryCommandHasAScript(t *testing.T) {
	t.Parallel()
	pages := readCommands(t)
	pages.scripts(t)
	for page, commands := range pages {
		for command, used := range commands {
			for beginning := range notRun {
				used = used || strings.HasPrefix(command, beginning)
			}
			if !used {
				t.Errorf("%s: no script in testdata/commands runs: %s", page, command)
			}
		}
	}
}

// TestCommandsWork runs each script in an empty directory. The manual's ports and addresses are fixed, so
// a script gets its own network, unless it starts with "# online" and starts no node.
func TestCommandsWork(t *testing.T) {
	long.Only(t)
	isolate := []string{"unshare", "--map-root-user", "--net", "--pid", "--kill-child", "--"}
	if out, err := exec.CommandContext(t.Context(), isolate[0], append(isolate[1:], "ip", "link")...).CombinedOutput(); err != nil {
		if os.Getenv("CI") != "" {
			t.Fatalf("%v: %s", err, out)
		}
		t.Skipf("needs Linux namespaces, unshare and ip: %v: %s", err, out)
	}
	root, err := filepath.Abs(moduleRoot)
	if err != nil {
		t.Fatal(err)
	}
	bin, scripts := t.TempDir(), readCommands(t).scripts(t)
	if out, err := exec.CommandContext(t.Context(), "go", "build", "-C", root, "-o", bin, "./cmd/copycat").CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	prelude := scripts["prelude.sh"]
	delete(scripts, "prelude.sh")
	for name, script := range scripts {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			ctx, cancel := context.WithTimeout(t.Context(), 10*time.Minute)
			defer cancel()
			args := []string{"bash", "-c", prelude + script}
			if !strings.HasPrefix(script, "# online") {
				args = slices.Concat(isolate, args[:2], []string{"ip link set lo up\n" + args[2]})
			}
			cmd := exec.CommandContext(ctx, args[0], args[1:]...)
			cmd.Dir = t.TempDir()
			cmd.Env = append(cmd.Environ(), "ROOT="+root, "GOBIN="+bin, "PATH="+bin+":"+os.Getenv("PATH"))
			if out, err := cmd.CombinedOutput(); err != nil {
				t.Fatalf("%v:\n%s", err, out)
			}
			compareShown(t, script, cmd.Dir)
		})
	}
}
