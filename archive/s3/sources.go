package s3

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"strings"
	"time"

	"github.com/minio/minio-go/v7/pkg/credentials"
)

const (
	// roleTimeout bounds one request for keys.
	roleTimeout = 5 * time.Second
	// agentDialTimeout is short because a machine outside AWS may never answer at the metadata address.
	agentDialTimeout = time.Second
)

// sources finds the credentials. It uses the first source that is set up, or fails with that source's name. Unlike
// minio's chain it never passes on to the next source, and never falls back to anonymous requests.
type sources struct {
	config  Config
	network network
	// hadProfile keeps the machine's role from taking over while a credentials file is being replaced.
	hadProfile bool
}

// refusal is an error of a source that a retry would only repeat. All others may pass.
type refusal struct{ error }

func refuse(format string, args ...any) error { return refusal{fmt.Errorf(format, args...)} }

// fetch wraps no cause, because a token file that is missing must not pass for a missing object.
func (s *sources) fetch(ctx context.Context) (credentials.Value, error) {
	keys, err := s.find(ctx)
	if err == nil {
		return keys, nil
	}
	if _, final := errors.AsType[refusal](err); final {
		return keys, fmt.Errorf("%w: %s", ErrCredentials, err.Error())
	}
	return keys, errors.New("the S3 credentials are not available: " + err.Error())
}

func (s *sources) find(ctx context.Context) (credentials.Value, error) {
	if c := s.config; c.AccessKeyID != "" {
		return credentials.Value{AccessKeyID: c.AccessKeyID, SecretAccessKey: c.SecretAccessKey, SessionToken: c.SessionToken}, nil
	}
	if keys, found, err := keysFromEnvironment(); found {
		return keys, err
	}
	files, err := readProfiles()
	if err != nil {
		return credentials.Value{}, err
	}
	name, chosen := profileName()
	p, exists := files.profiles[name]
	expected := chosen || files.hasCredentials
	lacksProfile := files.awaited != nil || (expected && !exists)
	isSetUp := p.hasSource() || s.hadProfile
	if isSetUp || lacksProfile {
		keys, err := s.fromProfile(ctx, files, []string{name})
		s.hadProfile = s.hadProfile || err == nil
		return keys, err
	}
	switch {
	case isSet("AWS_WEB_IDENTITY_TOKEN_FILE"):
		r := role{arn: os.Getenv("AWS_ROLE_ARN"), session: os.Getenv("AWS_ROLE_SESSION_NAME")}
		keys, err := s.assumeWithToken(ctx, files, r, os.Getenv("AWS_WEB_IDENTITY_TOKEN_FILE"))
		return keys, within("AWS_WEB_IDENTITY_TOKEN_FILE", err)
	case isSet("AWS_ROLE_ARN"):
		return credentials.Value{}, refuse("AWS_ROLE_ARN is set without AWS_WEB_IDENTITY_TOKEN_FILE")
	}
	keys, err := s.fromAgent(ctx)
	return keys, within("there are none in AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY or in ~/.aws", err)
}

// areFixed reports whether the keys are of a kind that this process can never renew.
func (s *sources) areFixed() bool {
	_, found, _ := keysFromEnvironment() // half a pair has signed no request
	return found || s.config.AccessKeyID != ""
}

// within puts the name of a source before its error, which may be nil.
func within(source string, err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("%s: %w", source, err)
}

func isSet(variable string) bool { return os.Getenv(variable) != "" }

func isTrue(variable string) bool { return strings.EqualFold(os.Getenv(variable), "true") }

func keysFromEnvironment() (keys credentials.Value, found bool, _ error) {
	keys.AccessKeyID = cmp.Or(os.Getenv("AWS_ACCESS_KEY_ID"), os.Getenv("AWS_ACCESS_KEY"))
	keys.SecretAccessKey = cmp.Or(os.Getenv("AWS_SECRET_ACCESS_KEY"), os.Getenv("AWS_SECRET_KEY"))
	keys.SessionToken = os.Getenv("AWS_SESSION_TOKEN")
	if (keys.AccessKeyID == "") != (keys.SecretAccessKey == "") {
		return keys, true, refuse("only one of AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY is set")
	}
	return keys, keys.AccessKeyID != "", nil
}

func hasContainerAgent() bool {
	return isSet("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI") || isSet("AWS_CONTAINER_CREDENTIALS_FULL_URI")
}

// fromAgent asks the container's agent if there is one, and otherwise the virtual machine's metadata service.
// No failure of theirs is final, because both may start, or learn of the role, later than this process.
func (s *sources) fromAgent(ctx context.Context) (credentials.Value, error) {
	// This transport uses no proxy, which must not see the answers of a link-local address.
	direct := &http.Transport{DisableKeepAlives: true, DialContext: (&net.Dialer{Timeout: agentDialTimeout}).DialContext}
	agent := &credentials.IAM{Client: &http.Client{Timeout: roleTimeout, Transport: s.network(direct)}}
	name := "the container's credentials agent"
	if !hasContainerAgent() {
		if isTrue("AWS_EC2_METADATA_DISABLED") { // minio ignores this variable
			return credentials.Value{}, refuse("AWS_EC2_METADATA_DISABLED rules the machine's role out")
		}
		name = "the machine's role"
		agent.Endpoint = strings.TrimSuffix(os.Getenv("AWS_EC2_METADATA_SERVICE_ENDPOINT"), "/")
	}
	keys, err := agent.RetrieveWithCredContext(&credentials.CredContext{Context: ctx})
	return keys, within(name, cmp.Or(err, checkAnswer(keys)))
}

func checkAnswer(keys credentials.Value) error {
	if keys.AccessKeyID == "" || keys.SecretAccessKey == "" {
		return errors.New("its answer has no keys")
	}
	return nil
}
