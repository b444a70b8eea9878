package s3

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"strings"

	"gopkg.in/ini.v1"
)

// profile holds the settings of one section. A nested setting has the name "s3.endpoint_url".
type profile map[string]string

// profileFiles is what ~/.aws/config and ~/.aws/credentials say together.
type profileFiles struct {
	profiles, services map[string]profile
	hasCredentials     bool // the credentials file has some profile
	// awaited says that a variable names a missing file, or an empty credentials file. An agent may write it later.
	awaited error
}

// profileName returns the profile to use, and whether the user has chosen it.
func profileName() (name string, chosen bool) {
	name = cmp.Or(os.Getenv("AWS_PROFILE"), os.Getenv("AWS_DEFAULT_PROFILE"))
	return cmp.Or(name, "default"), name != ""
}

func readProfiles() (profileFiles, error) {
	files := profileFiles{profiles: map[string]profile{}, services: map[string]profile{}}
	config, err := files.readSections("AWS_CONFIG_FILE", "config")
	if err != nil {
		return files, err
	}
	secrets, err := files.readSections("AWS_SHARED_CREDENTIALS_FILE", "credentials")
	if err != nil {
		return files, err
	}
	files.hasCredentials = !areEmpty(secrets)
	named := os.Getenv("AWS_SHARED_CREDENTIALS_FILE")
	namesFile := named != "" && named != os.DevNull // the null device is the usual way to say that there is none
	if namesFile && !files.hasCredentials && files.awaited == nil {
		files.awaited = errors.New("the file that AWS_SHARED_CREDENTIALS_FILE names is empty")
	}
	if p, exists := config["default"]; exists {
		files.profiles["default"] = p
	}
	for title, p := range config {
		switch kind, name, _ := strings.Cut(title, " "); kind {
		case "profile":
			files.profiles[strings.TrimSpace(name)] = p
		case "services":
			files.services[strings.TrimSpace(name)] = p
		}
	}
	for name, p := range secrets {
		merged := profile{}
		maps.Copy(merged, files.profiles[name])
		if p.hasKeys() { // a token belongs to the keys beside it
			delete(merged, "aws_session_token")
		}
		maps.Copy(merged, p)
		files.profiles[name] = merged
	}
	return files, nil
}

func areEmpty(sections map[string]profile) bool {
	for _, p := range sections {
		if len(p) > 0 {
			return false
		}
	}
	return true
}

// readSections reads the file that a variable names, or else the one in ~/.aws. It returns nil if there is none,
// and records that if the variable is set.
func (f *profileFiles) readSections(variable, base string) (map[string]profile, error) {
	path := os.Getenv(variable)
	if path == "" {
		home, err := os.UserHomeDir()
		if err != nil {
			return nil, nil
		}
		path = filepath.Join(home, ".aws", base)
		if _, err := os.Stat(path); err != nil { // a service may be locked out of the home directory
			return nil, nil
		}
	}
	file, err := ini.LoadSources(ini.LoadOptions{AllowNestedValues: true, SpaceBeforeInlineComment: true}, path)
	if errors.Is(err, fs.ErrNotExist) {
		f.awaited = fmt.Errorf("the file %q, which %s names, is missing", path, variable)
		return nil, nil
	}
	if err != nil { // the parser's error can quote a line with a secret
		name, _ := profileName()
		return nil, refuse("the profile %q: the file %s cannot be read", name, path)
	}
	sections := map[string]profile{}
	for _, section := range file.Sections() {
		p := profile{}
		for _, key := range section.Keys() {
			name := strings.ToLower(key.Name())
			p[name] = key.Value()
			for _, line := range key.NestedValues() {
				inner, value, _ := strings.Cut(line, "=")
				p[name+"."+strings.TrimSpace(inner)] = strings.TrimSpace(value)
			}
		}
		sections[section.Name()] = p
	}
	return sections, nil
}

// chosen returns the profile in use, which may be empty.
func (f profileFiles) chosen() profile {
	name, _ := profileName()
	return f.profiles[name]
}

// endpoint returns the configured URL of the service "s3" or "sts", or "" for AWS itself.
func (f profileFiles) endpoint(service string) string {
	if isTrue("AWS_IGNORE_CONFIGURED_ENDPOINT_URLS") {
		return ""
	}
	p := f.chosen()
	return cmp.Or(
		os.Getenv("AWS_ENDPOINT_URL_"+strings.ToUpper(service)), os.Getenv("AWS_ENDPOINT_URL"),
		f.services[p["services"]][service+".endpoint_url"], p["endpoint_url"],
	)
}

// caBundle returns the configured file of CAs, or "".
func (f profileFiles) caBundle() string {
	return cmp.Or(os.Getenv("AWS_CA_BUNDLE"), f.chosen()["ca_bundle"])
}
