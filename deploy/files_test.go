package deploy_test

import (
	"bytes"
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path"
	"regexp"
	"slices"
	"strings"
	"sync"

	"go.yaml.in/yaml/v3"
)

// This file reads the deployment files, and returns what they run as shell commands for testdata/prelude.sh.

// field returns the rest of the last line of a file that matches a prefix.
func field(file, prefix string) (string, error) {
	text, err := os.ReadFile(file)
	if err != nil {
		return "", err
	}
	found := regexp.MustCompile(`(?m)^`+prefix+`(.*)$`).FindAllSubmatch(text, -1)
	if found == nil {
		return "", fmt.Errorf("%s has no line that starts with %s", file, prefix)
	}
	return string(found[len(found)-1][1]), nil
}

// container is a command with its environment and volumes.
type container struct {
	mounts  []string // VOLUME:PATH[:ro]
	env     []string // NAME=VALUE
	command []string
}

// on returns the command that runs c on a machine, with the Dockerfile's environment.
func (c container) on(machine string) (string, error) {
	image, err := field("Dockerfile", "ENV ")
	words := slices.Concat([]string{machine, strings.Join(c.mounts, " "), "env", image}, c.env, c.command)
	for i, word := range words {
		words[i] = "'" + strings.ReplaceAll(word, "'", `'\''`) + "'"
	}
	return "on " + strings.Join(words, " "), err
}

// composeMount is a volume of a service, as Compose has understood it.
type composeMount struct {
	Type, Source, Target string
	ReadOnly             bool `json:"read_only"`
}

// composeModel returns Compose's own reading of the file, which can differ from what the YAML seems to say.
var composeModel = sync.OnceValues(func() ([]byte, error) {
	cmd := exec.Command("docker-compose", "-f", "compose.yaml", "config", "--format", "json")
	cmd.Stderr = os.Stderr
	return cmd.Output()
})

// compose returns the "command" or the "healthcheck" of a service.
func compose(name, what string) (string, error) {
	var file struct {
		Services map[string]struct {
			Entrypoint, Command []string
			Volumes             []composeMount
			Environment         map[string]string
			Healthcheck         struct{ Test []string }
		}
	}
	text, err := composeModel()
	if err != nil {
		return "", err
	}
	if err := json.Unmarshal(text, &file); err != nil {
		return "", err
	}
	s := file.Services[name]
	if s.Entrypoint == nil {
		image, err := field("Dockerfile", "ENTRYPOINT ")
		if err != nil {
			return "", err
		}
		if err := json.Unmarshal([]byte(image), &s.Entrypoint); err != nil {
			return "", err
		}
	}
	c := container{command: slices.Concat(s.Entrypoint, s.Command)}
	for _, m := range s.Volumes {
		isNamedVolume := m.Type == "volume" && m.Source != ""
		if !isNamedVolume || !path.IsAbs(m.Target) {
			return "", fmt.Errorf("service %s: Compose reads %+v, want a named volume at an absolute path", name, m)
		}
		mode := "rw"
		if m.ReadOnly {
			mode = "ro"
		}
		c.mounts = append(c.mounts, m.Source+":"+m.Target+":"+mode)
	}
	for _, variable := range slices.Sorted(maps.Keys(s.Environment)) {
		c.env = append(c.env, variable+"="+s.Environment[variable])
	}
	if what == "healthcheck" {
		c.command = s.Healthcheck.Test[1:] // after CMD
	}
	return c.on(name)
}

// podContainer and manifest have the names of Kubernetes' JSON.
type podContainer struct {
	Command, Args []string
	Env           []struct {
		Name, Value string
		ValueFrom   struct {
			FieldRef struct{ FieldPath string }
		}
	}
	VolumeMounts []struct {
		Name, MountPath string
		ReadOnly        bool
	}
	StartupProbe, LivenessProbe, ReadinessProbe probe
}

type probe struct {
	Exec    struct{ Command []string }
	HTTPGet struct {
		Path string
		Port int
	}
}

type manifest struct {
	Spec struct {
		Template, JobTemplate *manifest
		Containers            []podContainer
	}
}

// readContainer returns the container of the last manifest in a file.
func readContainer(file string) (podContainer, error) {
	text, err := os.ReadFile("kubernetes/" + file)
	if err != nil {
		return podContainer{}, err
	}
	last := text[max(0, bytes.LastIndex(text, []byte("\n---\n"))):]
	var tree map[string]any // JSON ignores the case of field names, and YAML does not
	if err := yaml.Unmarshal(last, &tree); err != nil {
		return podContainer{}, err
	}
	if text, err = json.Marshal(tree); err != nil {
		return podContainer{}, err
	}
	m := new(manifest)
	if err := json.Unmarshal(text, m); err != nil {
		return podContainer{}, err
	}
	if m.Spec.JobTemplate != nil {
		m = m.Spec.JobTemplate
	}
	return m.Spec.Template.Spec.Containers[0], nil
}

// appAddress is that of the only pod that asks for its address.
const appAddress = "10.0.3.1"

// pod returns the "command" or a probe of a pod in the namespace prod.
func pod(file, name, what string) (string, error) {
	spec, err := readContainer(file)
	if err != nil {
		return "", err
	}
	c := container{command: slices.Concat(spec.Command, spec.Args)}
	sources := map[string]string{"metadata.name": name, "metadata.namespace": "prod", "status.podIP": appAddress}
	switch get := map[string]probe{"liveness": spec.LivenessProbe, "readiness": spec.ReadinessProbe}[what].HTTPGet; {
	case get.Port != 0:
		return fmt.Sprintf("curl -fsS http://%s:%d%s", name, get.Port, get.Path), nil
	case what == "startup":
		c.command = spec.StartupProbe.Exec.Command
	case what != "command":
		return "", fmt.Errorf("%s has no %s", file, what)
	}
	var references []string
	for _, e := range spec.Env {
		from := e.ValueFrom
		value := strings.NewReplacer(references...).Replace(e.Value) + sources[from.FieldRef.FieldPath]
		if value != "" {
			c.env, references = append(c.env, e.Name+"="+value), append(references, "$("+e.Name+")", value)
		}
	}
	for _, m := range spec.VolumeMounts {
		if m.ReadOnly { // the Secret, which all pods share
			c.mounts = append(c.mounts, m.Name+":"+m.MountPath+":ro")
		} else {
			c.mounts = append(c.mounts, m.Name+"-"+name+":"+m.MountPath)
		}
	}
	return c.on(name)
}
