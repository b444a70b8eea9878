// Package deploy_test runs the commands in the deployment files. .ci/deploy validates their syntax.
package deploy_test

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"text/template"
	"time"

	"go.yaml.in/yaml/v3"

	"github.com/copycat-replication/copycat/internal/testing/long"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// buildImage puts the programs of the Dockerfile into a directory.
func buildImage(t *testing.T) (bin string) {
	bin = t.TempDir()
	build, err := field("Dockerfile", "RUN go build ")
	must(t, err)
	files, err := field("Dockerfile", "COPY --from=build ")
	must(t, err)
	paths := strings.NewReplacer("/out/", `"$0"/`, "/src/", "", "/usr/local/bin/", `"$1"`)
	cmd := exec.CommandContext(t.Context(), "sh", "-ec", paths.Replace("go build "+build+"\ncp "+files), t.TempDir(), bin)
	cmd.Dir = ".."
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	return bin
}

// TestComposeKeepsItsVolumes guards the names under which deployments have their data. With another name, a node starts empty.
func TestComposeKeepsItsVolumes(t *testing.T) {
	text, err := os.ReadFile("compose.yaml")
	must(t, err)
	var file struct {
		Name    string
		Volumes map[string]struct{}
	}
	must(t, yaml.Unmarshal(text, &file))
	for _, volume := range []string{"a", "b", "c", "archive", "secrets"} {
		if _, found := file.Volumes[volume]; !found || file.Name != "copycat" {
			t.Errorf("the volume copycat_%s is no longer used", volume)
		}
	}
}

func TestFilesFormClusters(t *testing.T) {
	long.Only(t)
	runScripts(t, "systemd", "compose", "kubernetes", "kubernetes-restore")
}

// TestIngressJoinsSites needs the tools that .ci/ingress installs.
func TestIngressJoinsSites(t *testing.T) {
	long.Only(t)
	runScripts(t, "ingress")
}

// runScripts runs scripts in testdata. Linux namespaces stand in for machines and containers,
// so the commands keep their paths, host names and ports.
func runScripts(t *testing.T, names ...string) {
	isolated := func(ctx context.Context, script string) *exec.Cmd {
		return exec.CommandContext(ctx, "unshare", "--map-root-user", "--net", "--mount", "--pid", "--kill-child", "bash", "-c", script)
	}
	if out, err := isolated(t.Context(), "ip link add lan type bridge").CombinedOutput(); err != nil {
		if os.Getenv("CI") != "" {
			t.Fatalf("%v: %s", err, out)
		}
		t.Skipf("needs Linux namespaces, unshare and ip: %v: %s", err, out)
	}
	here, err := filepath.Abs(".")
	must(t, err)
	scripts, err := template.New("").Funcs(template.FuncMap{"field": field, "compose": compose, "pod": pod}).ParseGlob("testdata/*.sh")
	must(t, err)
	bin := buildImage(t)
	for _, name := range names {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			if _, err := exec.LookPath("docker-compose"); name == "compose" && err != nil && os.Getenv("CI") == "" {
				t.Skipf("needs Compose, which .ci/deploy installs: %v", err)
			}
			var script strings.Builder
			must(t, scripts.ExecuteTemplate(&script, "prelude.sh", nil))
			must(t, scripts.ExecuteTemplate(&script, name+".sh", nil))
			ctx, cancel := context.WithTimeout(t.Context(), 8*time.Minute)
			defer cancel()
			cmd := isolated(ctx, script.String())
			cmd.Dir, cmd.Env = t.TempDir(), []string{"DEPLOY=" + here, "BIN=" + bin, "PATH=/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"}
			if out, err := cmd.CombinedOutput(); err != nil {
				t.Errorf("%v:\n%s", err, out)
			}
		})
	}
}
