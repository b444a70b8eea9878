package local

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
)

// The files of a named cluster, beside each server's directory and log.
const (
	lockFile  = "kvstore.lock" // marks the directory as Setup's; locked until Setup and all servers have ended
	stateFile = "kvstore.json"
	tempFile  = "kvstore.json.tmp"
	stopFile  = "kvstore.stop" // asks Setup to stop
)

var (
	validName  = regexp.MustCompile(`^[\pL\pN][\pL\pM\pN_.-]{0,62}$`)
	errRunning = errors.New("the cluster is running")
)

// State records what Setup made.
type State struct {
	Servers []string          `json:"servers"`
	URLs    map[string]string `json:"urls"` // of those that are running

	dir string
}

func home() (string, error) {
	if dir := os.Getenv("KVSTORE_HOME"); dir != "" {
		return filepath.Abs(dir)
	}
	dir, err := os.UserHomeDir()
	if err != nil {
		return "", fmt.Errorf("set KVSTORE_HOME: %w", err)
	}
	return filepath.Join(dir, ".copycat-kvstore"), nil
}

func stateOf(name string) (*State, error) {
	if !validName.MatchString(name) {
		return nil, fmt.Errorf("name %q must start with a letter or digit and have at most 63 letters, digits, '_', '.' or '-'", name)
	}
	root, err := home()
	if err != nil {
		return nil, err
	}
	s := &State{dir: filepath.Join(root, name)}
	if info, err := os.Lstat(s.dir); err == nil && !info.IsDir() {
		return nil, fmt.Errorf("%s was not made by setup", s.dir)
	}
	return s, nil
}

// existing is stateOf for a cluster that Setup has made.
func existing(name string) (*State, error) {
	s, err := stateOf(name)
	if err == nil && !s.has(lockFile) {
		return nil, fmt.Errorf("setup has made no cluster %q in %s", name, filepath.Dir(s.dir))
	}
	return s, err
}

// Running returns the state of a cluster that is up.
func Running(name string) (*State, error) {
	s, err := existing(name)
	if err != nil {
		return nil, err
	}
	if file, err := lock(s.path(lockFile), false); err == nil { // its ports may be another program's by now
		return nil, errors.Join(fmt.Errorf("cluster %q is not running: start it with setup", name), file.Close())
	} else if !errors.Is(err, errRunning) {
		return nil, err
	}
	if err = s.load(); err == nil && len(s.URLs) == 0 {
		err = fmt.Errorf("cluster %q is %w", name, ErrStarting)
	}
	return s, err
}

// ErrStarting means that Setup is waiting for its servers.
var ErrStarting = errors.New("still starting")

func (s *State) path(file string) string { return filepath.Join(s.dir, file) }

func (s *State) has(file string) bool {
	_, err := os.Lstat(s.path(file))
	return err == nil
}

func (s *State) load() error {
	data, err := os.ReadFile(s.path(stateFile))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}
	if err := json.Unmarshal(data, s); err != nil {
		return fmt.Errorf("%s: %w", s.path(stateFile), err)
	}
	for _, name := range s.Servers {
		if !validName.MatchString(name) {
			return fmt.Errorf("%s: %q is not a server's name", s.path(stateFile), name)
		}
	}
	return nil
}

func (s *State) save() error {
	file, err := os.Create(s.path(tempFile))
	if err != nil {
		return err
	}
	if err := errors.Join(json.NewEncoder(file).Encode(s), file.Sync(), file.Close()); err != nil {
		return err
	}
	return os.Rename(file.Name(), s.path(stateFile))
}

func (s *State) remove(files ...string) error {
	for _, file := range files {
		if err := os.RemoveAll(s.path(file)); err != nil {
			return err
		}
	}
	return nil
}
