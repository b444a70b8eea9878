package s3

import (
	"bytes"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"sync"

	"github.com/aws/aws-sdk-go-v2/feature/ec2/imds"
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
	ssoSessionSetting   = regexp.MustCompile(`(?im)^[ \t]*sso_session[ \t]*[=:][ \t]*["']?([^"'#;\r\n]+)`)
	processSetting      = settingPattern("credential_process")
	metadataModeSetting = settingPattern("ec2_metadata_service_endpoint_mode")
	// quotedProgram matches a command line whose first quotes enclose its program, or a part of that, and not the whole
	// line. A second quote that follows the first one, a space, = or a backslash belongs to a word within the line.
	quotedProgram = regexp.MustCompile(`^("[^"]*[^"\s=\\]"|'[^']*[^'\s=\\]').`)
)

// settingPattern matches the lines of a setting. Its groups are what precedes the value, and the value without a comment.
func settingPattern(name string) *regexp.Regexp {
	return regexp.MustCompile(`(?im)^([ \t]*` + name + `[ \t]*[=:][ \t]*)(.*?)[ \t\r]*(?:[ \t][#;].*)?$`)
}

// replaceValues passes each value of a setting through replace, and drops its comment.
func replaceValues(text []byte, setting *regexp.Regexp, replace func(value string) string) []byte {
	return setting.ReplaceAllFunc(text, func(line []byte) []byte {
		match := setting.FindStringSubmatch(string(line))
		return []byte(match[1] + replace(match[2]))
	})
}

// protectQuotes gives the SDK an extra pair of quotes to strip. It would turn "a b" "c d" into a b" "c d.
func protectQuotes(command string) string {
	if isInBackticks := len(command) > 2 && command[0] == '`' && strings.HasSuffix(command, "`"); isInBackticks {
		return `"` + command[1:len(command)-1] + `"` // release 0.6 took them for quotes
	}
	if quotedProgram.MatchString(command) {
		return `"` + command + `"`
	}
	return command
}

// validMetadataMode replaces an unknown mode by the default, because the SDK refuses it even beside a profile's keys.
func validMetadataMode(value string) string {
	value = strings.Trim(value, `"'`)
	if err := new(imds.EndpointModeState).SetFromString(value); err != nil {
		return "IPv4"
	}
	return value
}

// adaptText removes from an AWS file what would make the SDK refuse or misread it, but does not choose the credentials.
func adaptText(text []byte) []byte {
	text = bytes.TrimPrefix(text, []byte(byteOrderMark))
	// Deleting the line instead could nest an indented line below the setting before it.
	adapted := unusedSetting.ReplaceAll(text, []byte("${1}unused_${2}"))
	adapted = replaceValues(adapted, processSetting, protectQuotes)
	adapted = replaceValues(adapted, metadataModeSetting, validMetadataMode)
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
