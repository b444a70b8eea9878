package s3

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"strings"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/config"
)

// settings are the AWS variables and the chosen profile, as the SDK reads them.
type settings struct {
	env     config.EnvConfig
	profile config.SharedConfig // empty unless hasProfile
	// hasProfile is false if the profile is missing or invalid.
	hasProfile bool
}

// readSettings sends no request. It ignores errors: a store with fixed keys works despite them, and any other store
// reports them when it looks for credentials.
func readSettings() (s settings) {
	s.env, _ = config.NewEnvConfig()
	profile, err := config.LoadSharedConfigProfile(context.Background(), s.profileName(), func(o *config.LoadSharedConfigOptions) {
		o.ConfigFiles, o.CredentialsFiles = s.files()
	})
	if err == nil {
		s.profile, s.hasProfile = profile, true
	}
	return s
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
