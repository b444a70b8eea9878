package s3

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os/exec"
	"runtime"
	"slices"
	"strings"
	"time"

	"github.com/minio/minio-go/v7/pkg/credentials"
)

// sourceSettings are the settings by which a profile says where its credentials come from.
var sourceSettings = []string{
	"aws_access_key_id", "aws_secret_access_key", "aws_session_token", "credential_process", "credential_source", "login_session",
	"role_arn", "source_profile", "sso_account_id", "sso_role_name", "sso_session", "sso_start_url", "web_identity_token_file",
}

// hasSource reports false for a profile that only has settings such as the region.
func (p profile) hasSource() bool { return slices.ContainsFunc(sourceSettings, p.has) }

func (p profile) has(setting string) bool {
	_, found := p[setting]
	return found
}

func (p profile) hasKeys() bool {
	return p["aws_access_key_id"] != "" || p["aws_secret_access_key"] != ""
}

// fromProfile returns the keys of the last profile in chain. Each earlier one names the next as its source_profile.
func (s *sources) fromProfile(ctx context.Context, files profileFiles, chain []string) (keys credentials.Value, err error) {
	name := chain[len(chain)-1]
	p, exists := files.profiles[name]
	// A source profile that has keys lends them, so a profile with a role and keys can be its own source.
	lendsKeys := len(chain) > 1 && p.hasKeys()
	switch {
	case !p.hasSource() && files.awaited != nil:
		err = files.awaited
	case !exists:
		err = refuse("it is not in the AWS credentials file or configuration file")
	case p["role_arn"] != "" && !lendsKeys:
		keys, err = s.fromRoleProfile(ctx, files, chain)
	case p.hasKeys():
		keys = credentials.Value{AccessKeyID: p["aws_access_key_id"], SecretAccessKey: p["aws_secret_access_key"], SessionToken: p["aws_session_token"]}
		if checkAnswer(keys) != nil {
			err = refuse("it has only one of aws_access_key_id and aws_secret_access_key")
		}
	case p["sso_role_name"] != "":
		keys, err = s.fromSSO(ctx, files, name)
	case strings.TrimSpace(p["credential_process"]) != "":
		keys, err = fromProcess(ctx, p["credential_process"])
		err = within("credential_process", err)
	default:
		err = refuse("it has no keys, role_arn, sso_role_name or credential_process")
	}
	return keys, within(fmt.Sprintf("the profile %q", name), err)
}

func (s *sources) fromRoleProfile(ctx context.Context, files profileFiles, chain []string) (keys credentials.Value, err error) {
	name := chain[len(chain)-1]
	p := files.profiles[name]
	r := role{arn: p["role_arn"], session: p["role_session_name"], externalID: p["external_id"], seconds: p["duration_seconds"]}
	source, kind, tokenFile := p["source_profile"], p["credential_source"], p["web_identity_token_file"]
	given := slices.DeleteFunc([]string{source, kind, tokenFile}, func(value string) bool { return value == "" })
	switch {
	case p["mfa_serial"] != "":
		err = refuse("its role needs an MFA code, which nobody can enter")
	case len(given) != 1:
		err = refuse("role_arn needs exactly one of source_profile, credential_source and web_identity_token_file")
	case slices.Contains(chain[:len(chain)-1], name):
		err = refuse("source_profile leads in a circle")
	case tokenFile != "":
		return s.assumeWithToken(ctx, files, r, tokenFile)
	case source != "":
		keys, err = s.fromProfile(ctx, files, append(chain, source))
	default:
		keys, err = s.fromCredentialSource(ctx, kind)
	}
	if err != nil {
		return keys, err
	}
	return s.assumeWithKeys(ctx, files, r, keys)
}

// fromCredentialSource returns the keys that assume a profile's role. minio chooses the agent by the environment,
// so the environment must agree with the profile.
func (s *sources) fromCredentialSource(ctx context.Context, kind string) (credentials.Value, error) {
	available := "Ec2InstanceMetadata"
	if hasContainerAgent() {
		available = "EcsContainer"
	}
	if kind != available || isSet("AWS_WEB_IDENTITY_TOKEN_FILE") {
		return credentials.Value{}, refuse("credential_source is %.40q, which this environment does not offer", kind)
	}
	return s.fromAgent(ctx)
}

// fromSSO uses the token that aws sso login has cached.
func (s *sources) fromSSO(ctx context.Context, files profileFiles, name string) (credentials.Value, error) {
	client, err := s.serviceClient(files)
	if err != nil {
		return credentials.Value{}, err
	}
	// minio's errors have no types. Only a portal that was asked, and has not said no, may do better next time.
	mayPass := false
	portal := client.Transport
	client.Transport = roundTripper(func(request *http.Request) (*http.Response, error) {
		response, err := portal.RoundTrip(request)
		mayPass = err != nil || (response.StatusCode != http.StatusUnauthorized && response.StatusCode != http.StatusForbidden)
		return response, err
	})
	keys, err := (&credentials.FileAWSCredentials{Profile: name}).RetrieveWithCredContext(&credentials.CredContext{Client: client, Context: ctx})
	if err = cmp.Or(err, checkAnswer(keys)); err != nil && !mayPass {
		return keys, refusal{err}
	}
	return keys, err
}

// fromProcess runs a profile's command in the shell, as AWS's SDK does. Its errors omit the output, which may hold a secret.
func fromProcess(ctx context.Context, line string) (credentials.Value, error) {
	command := exec.CommandContext(ctx, "sh", "-c", line)
	if _, err := exec.LookPath("sh"); err != nil || runtime.GOOS == "windows" {
		words := strings.Fields(line) // a minimal image has no shell
		command = exec.CommandContext(ctx, words[0], words[1:]...)
	}
	command.WaitDelay = time.Second
	output, err := command.Output()
	if err != nil {
		return credentials.Value{}, err
	}
	var answer issuedKeys
	if json.Unmarshal(output, &answer) != nil {
		return credentials.Value{}, errors.New("its output is not JSON with AccessKeyId and SecretAccessKey")
	}
	return answer.value()
}
