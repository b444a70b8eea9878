package s3

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/config"
)

// settings are the AWS variables and the chosen profile, as the SDK reads them.
type settings struct {
	env     config.EnvConfig
	profile config.SharedConfig // empty unless hasProfile
	// hasProfile is false if the profile is missing or invalid.
	hasProfile bool
	// lostEndpoint is the SDK's objection to an invalid profile, if the files may give it an endpoint.
	lostEndpoint string
}

// readSettings sends no request. It ignores errors: a store with fixed keys works despite them unless they hide its
// endpoint, and any other store reports them when it looks for credentials.
func readSettings() (s settings) {
	var err error
	if s.env, err = config.NewEnvConfig(); err != nil { // it stops at the first invalid variable, and reads these late
		s.env.BaseEndpoint = os.Getenv("AWS_ENDPOINT_URL")
		s.env.IgnoreConfiguredEndpoints = new(isTrue("AWS_IGNORE_CONFIGURED_ENDPOINT_URLS"))
		if isTrue("AWS_USE_DUALSTACK_ENDPOINT") {
			s.env.UseDualStackEndpoint = aws.DualStackEndpointStateEnabled
		}
		if isTrue("AWS_USE_FIPS_ENDPOINT") {
			s.env.UseFIPSEndpoint = aws.FIPSEndpointStateEnabled
		}
	}
	configFiles, credentialsFiles := s.files()
	profile, err := s.loadProfile(configFiles, credentialsFiles)
	// If both files have the profile, the SDK drops the endpoint of the credentials file. Other AWS tools use it.
	if alone, err := s.loadProfile([]string{}, credentialsFiles); err == nil {
		profile.BaseEndpoint = cmp.Or(alone.BaseEndpoint, profile.BaseEndpoint)
	}
	_, isMissing := errors.AsType[config.SharedConfigProfileNotExistError](err)
	switch {
	case err == nil:
		s.profile, s.hasProfile = profile, true
	case !isMissing && s.filesMentionEndpoint():
		s.lostEndpoint = err.Error()
	}
	return s
}

func isTrue(variable string) bool { return strings.EqualFold(os.Getenv(variable), "true") }

func (s settings) loadProfile(configFiles, credentialsFiles []string) (config.SharedConfig, error) {
	if err := checkByteOrderMarks(slices.Concat(configFiles, credentialsFiles)); err != nil {
		return config.SharedConfig{}, err
	}
	return config.LoadSharedConfigProfile(context.Background(), s.profileName(), func(o *config.LoadSharedConfigOptions) {
		o.ConfigFiles, o.CredentialsFiles = configFiles, credentialsFiles
	})
}

// checkByteOrderMarks refuses a file whose first profile the SDK would silently skip. Another identity would then sign.
func checkByteOrderMarks(files []string) error {
	for _, file := range files {
		text, _ := os.ReadFile(file) // the SDK has its own rules for a file that it cannot read
		if bytes.HasPrefix(text, []byte("\ufeff")) {
			return fmt.Errorf("save the file %q as UTF-8 without a byte order mark", file)
		}
	}
	return nil
}

func (s settings) filesMentionEndpoint() bool {
	return slices.ContainsFunc(slices.Concat(s.files()), func(path string) bool {
		text, _ := os.ReadFile(path) // the SDK too passes over a file that it cannot read
		return bytes.Contains(bytes.ToLower(text), []byte("endpoint_url"))
	})
}

// checkEndpoint keeps a store without an endpoint of its own from sending a private server's requests to AWS.
func (s settings) checkEndpoint() error {
	if s.lostEndpoint == "" || s.endpoint("S3") != "" || aws.ToBool(s.env.IgnoreConfiguredEndpoints) {
		return nil
	}
	return refusal{fmt.Errorf("the profile %q is invalid, so its endpoint is unknown: %s", s.profileName(), s.lostEndpoint)}
}

func (s settings) profileName() string {
	return cmp.Or(s.env.SharedConfigProfile, config.DefaultSharedConfigProfile)
}

// files follows the present home directory. The SDK's own default is that of the program's start.
func (s settings) files() (configFiles, credentialsFiles []string) {
	return []string{cmp.Or(s.env.SharedConfigFile, config.DefaultSharedConfigFilename())},
		[]string{cmp.Or(s.env.SharedCredentialsFile, config.DefaultSharedCredentialsFilename())}
}

// awaitedFile describes a file that a variable names and that is missing or empty, or returns "". The SDK passes over
// such a file, but an agent may be about to write it.
func (s settings) awaitedFile() string {
	for _, f := range []struct{ variable, path string }{
		{"AWS_SHARED_CREDENTIALS_FILE", s.env.SharedCredentialsFile},
		{"AWS_CONFIG_FILE", s.env.SharedConfigFile},
	} {
		if f.path == "" || f.path == os.DevNull { // the null device is the usual way to say that there is no file
			continue
		}
		if info, err := os.Stat(f.path); err != nil || info.Size() == 0 {
			return fmt.Sprintf("the file %q, which %s names, is missing or empty", f.path, f.variable)
		}
	}
	return ""
}

// endpoint returns the configured URL of the service "S3" or "STS", or "" for AWS itself.
func (s settings) endpoint(service string) string {
	if aws.ToBool(cmp.Or(s.env.IgnoreConfiguredEndpoints, s.profile.IgnoreConfiguredEndpoints)) {
		return ""
	}
	// Both calls only look a value up, and never fail.
	inEnv, _, _ := s.env.GetServiceBaseEndpoint(context.Background(), service)
	inProfile, _, _ := s.profile.GetServiceBaseEndpoint(context.Background(), service)
	return cmp.Or(inEnv, s.env.BaseEndpoint, inProfile, s.profile.BaseEndpoint)
}

func (s settings) caBundle() string { return cmp.Or(s.env.CustomCABundle, s.profile.CustomCABundle) }

func (s settings) usesFIPS() bool {
	return cmp.Or(s.env.UseFIPSEndpoint, s.profile.UseFIPSEndpoint) == aws.FIPSEndpointStateEnabled
}

func (s settings) usesDualStack() bool {
	return cmp.Or(s.env.UseDualStackEndpoint, s.profile.UseDualStackEndpoint) == aws.DualStackEndpointStateEnabled
}

// roleDuration returns the duration_seconds of the profile that names a role, or 0.
func (s settings) roleDuration(arn string) time.Duration {
	for p := &s.profile; p != nil; p = p.Source {
		if p.RoleARN == arn {
			return aws.ToDuration(p.RoleDurationSeconds)
		}
	}
	return 0
}

// secrets returns the secrets with which the SDK may ask STS.
func (s settings) secrets() (secrets []string) {
	tokenFiles := []string{s.env.WebIdentityTokenFilePath}
	for p := &s.profile; p != nil; p = p.Source {
		secrets = append(secrets, p.Credentials.SecretAccessKey, p.Credentials.SessionToken)
		tokenFiles = append(tokenFiles, p.WebIdentityTokenFile)
	}
	for _, file := range tokenFiles {
		if token, err := os.ReadFile(file); err == nil {
			secrets = append(secrets, strings.TrimSpace(string(token)))
		}
	}
	return secrets
}
