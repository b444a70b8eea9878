package s3

import (
	"bytes"
	"fmt"
	"os"
	"regexp"
	"slices"
	"sync"
)

const (
	byteOrderMark = "\ufeff"
	// descriptorDir has a path for each open file of this process, on Linux and macOS.
	descriptorDir = "/dev/fd"
)

var (
	// unusedSetting matches the settings that only tune the SDK's own service clients, and whose values it validates.
	// Other AWS tools accept more values, such as retry_mode = legacy. This lists what to hide rather than what to
	// keep, because hiding a source of credentials that a later SDK adds would let another identity sign.
	unusedSetting = regexp.MustCompile(`(?im)^([ \t]*)(retry_mode|max_attempts|defaults_mode|account_id_endpoint_mode|` +
		`disable_request_compression|request_min_compression_size_bytes|disable_clock_skew_correction|` +
		`request_checksum_calculation|response_checksum_validation)\b`)
	ssoSessionSetting = regexp.MustCompile(`(?im)^[ \t]*sso_session[ \t]*[=:][ \t]*["']?([^"'#;\r\n]+)`)
)

// adaptText removes from an AWS file what would make the SDK refuse or misread it, but does not choose the credentials.
func adaptText(text []byte) []byte {
	text = bytes.TrimPrefix(text, []byte(byteOrderMark))
	// Deleting the line instead could nest an indented line below the setting before it.
	adapted := unusedSetting.ReplaceAll(text, []byte("${1}unused_${2}"))
	// The SDK demands the section of an SSO session even if it then uses the profile's keys. An empty section adds
	// nothing to an existing one, and is still refused if the SDK chooses SSO.
	for _, match := range ssoSessionSetting.FindAllSubmatch(text, -1) {
		adapted = fmt.Appendf(adapted, "\n[sso-session %s]\n", match[1])
	}
	return adapted
}

// adaptedFiles gives the SDK the adapted text of files, for one load. The SDK only takes paths, and the text holds
// secrets, so it passes through pipes and never reaches a disk.
type adaptedFiles struct {
	descriptorDir string
	pipes         []*os.File
	writers       sync.WaitGroup
}

// paths returns what the SDK should read, once, in place of the given files. The caller must call close afterwards.
func (a *adaptedFiles) paths(files []string) ([]string, error) {
	paths := make([]string, 0, len(files))
	for _, file := range files {
		text, _ := os.ReadFile(file) // the SDK has its own rules for a file that it cannot read
		path := file
		if adapted := adaptText(text); !bytes.Equal(adapted, text) {
			switch pipe, err := a.serve(adapted); {
			case err == nil:
				path = pipe
			case bytes.HasPrefix(text, []byte(byteOrderMark)): // the SDK would silently skip the first profile
				return nil, fmt.Errorf("save the file %q as UTF-8 without a byte order mark", file)
			}
		}
		paths = append(paths, path)
	}
	return paths, nil
}

// serve returns the path of a pipe that delivers text.
func (a *adaptedFiles) serve(text []byte) (string, error) {
	r, w, err := os.Pipe()
	if err != nil {
		return "", err
	}
	a.pipes = append(a.pipes, r, w)
	path := fmt.Sprintf("%s/%d", a.descriptorDir, r.Fd())
	probe, err := os.Open(path) // the SDK would take a path that it cannot open for an empty file
	if err != nil {
		return "", err
	}
	_ = probe.Close()
	a.writers.Go(func() {
		_, _ = w.Write(text) // fails only after close
		_ = w.Close()
	})
	return path, nil
}

func (a *adaptedFiles) close() {
	for _, pipe := range a.pipes {
		_ = pipe.Close() // its writer may have closed it
	}
	a.writers.Wait()
}

// withAdaptedFiles calls load with the paths that stand for the configuration and credentials files.
func withAdaptedFiles[T any](configFiles, credentialsFiles []string, load func(configFiles, credentialsFiles []string) (T, error)) (none T, _ error) {
	adapted := adaptedFiles{descriptorDir: descriptorDir}
	defer adapted.close()
	paths, err := adapted.paths(slices.Concat(configFiles, credentialsFiles))
	if err != nil {
		return none, err
	}
	return load(paths[:len(configFiles)], paths[len(configFiles):])
}
