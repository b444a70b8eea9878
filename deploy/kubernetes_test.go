package deploy_test

import (
	"bytes"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

func read(t *testing.T, file string) string {
	t.Helper()
	text, err := os.ReadFile(file)
	must(t, err)
	return string(text)
}

// commandBlocks returns the indented blocks of the manual's page on Kubernetes.
func commandBlocks(t *testing.T) []string {
	return regexp.MustCompile(`(?m)(^    .*\n)+`).FindAllString(read(t, "../docs/operations/kubernetes.md"), -1)
}

// People run kubectl delete -f on the directory before a restore.
func TestAppliedDirectoryOwnsNoVolume(t *testing.T) {
	files, err := filepath.Glob("kubernetes/*")
	if err != nil || len(files) == 0 {
		t.Fatalf("no manifests: %v", err)
	}
	ownsData := regexp.MustCompile(`(?m)^kind: (PersistentVolumeClaim|Namespace|Secret)$`)
	for _, file := range files {
		if kind := ownsData.FindString(read(t, file)); kind != "" {
			t.Errorf("%s has %s", file, kind)
		}
	}
}

func TestPageDoesNotAssumeTheShippedFiles(t *testing.T) {
	commands := strings.Join(commandBlocks(t), "")
	for pattern, fault := range map[string]string{
		`delete .*-f .*`:                  "also deletes the objects that a user has added",
		`copycat-[1-9]|readyReplicas}=\d`: "assumes a number of pods",
	} {
		if found := regexp.MustCompile(pattern).FindString(commands); found != "" {
			t.Errorf("%q %s", found, fault)
		}
	}
}

func TestAppKeepsTheDefaultSpread(t *testing.T) {
	if strings.Contains(read(t, "kubernetes/app.yaml"), "topologySpreadConstraints:") {
		t.Error("a constraint replaces the scheduler's spread over machines")
	}
}

func TestArchiveRestoreNeedsNoBackupVolume(t *testing.T) {
	if strings.Contains(read(t, "kubernetes-backups/restore-archive.yaml"), "copycat-backups") {
		t.Error("the pod cannot start after the loss of the backups' zone")
	}
}

// try-kubernetes relies on that too, to stay in its own namespace.
func TestEveryKubectlCommandNamesTheNamespace(t *testing.T) {
	commands := regexp.MustCompile(`kubectl .*`).FindAllString(strings.Join(commandBlocks(t), ""), -1)
	if len(commands) == 0 || commands[0] != "kubectl create namespace prod" {
		t.Fatalf("the page does not begin by creating its namespace: %q", commands)
	}
	for _, command := range commands[1:] {
		if !strings.HasPrefix(command, "kubectl -n prod ") {
			t.Errorf("no namespace in: %s", command)
		}
	}
}

func TestScriptFindsItsCommandsOnThePage(t *testing.T) {
	calls := regexp.MustCompile(`(?m)^\tpage '(.*)'$`).FindAllStringSubmatch(read(t, "try-kubernetes"), -1)
	if len(calls) == 0 {
		t.Fatal("the script runs nothing from the page")
	}
	blocks := commandBlocks(t)
	for _, call := range calls {
		found := 0
		for _, block := range blocks {
			if strings.Contains(block, call[1]) {
				found++
			}
		}
		if found != 1 {
			t.Errorf("%d blocks contain %q, want 1", found, call[1])
		}
	}
}

func TestScriptNeedsAContext(t *testing.T) {
	if _, err := exec.LookPath("bash"); err != nil {
		t.Skip(err)
	}
	for _, args := range [][]string{nil, {""}, {"-h"}} {
		cmd := exec.CommandContext(t.Context(), "bash", append([]string{"try-kubernetes"}, args...)...)
		cmd.Env = []string{"PATH=" + t.TempDir()} // without kubectl, whatever the script does
		out, err := cmd.CombinedOutput()
		if exit, ok := errors.AsType[*exec.ExitError](err); !ok || exit.ExitCode() != 2 || !bytes.HasPrefix(out, []byte("usage:")) {
			t.Errorf("arguments %q: %v: %s", args, err, out)
		}
	}
}

// A NetworkPolicy cannot be the default protection, because many network plugins ignore it.
func TestPodsServeTheirLayoutOnLoopback(t *testing.T) {
	for _, file := range []string{"copycat.yaml", "app.yaml"} {
		command, err := pod(file, "pod", "command")
		must(t, err)
		if strings.Contains(command, "'-http'") || !strings.Contains(command, "'COPYCAT_HTTP=127.0.0.1:") {
			t.Errorf("%s: other pods may reach the status page of: %s", file, command)
		}
	}
}
