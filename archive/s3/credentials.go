package s3

import (
	"cmp"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/minio/minio-go/v7/pkg/credentials"
)

const (
	// rereadAfter is how soon the store notices that keys without an expiry were replaced.
	rereadAfter = time.Minute
	// refreshBefore is how long before their expiry temporary keys are replaced.
	refreshBefore = 5 * time.Minute
	roleTimeout   = 5 * time.Second
)

// provider finds the credentials. Unlike minio's chain it never falls back to anonymous requests, and a source that
// is set up but fails is an error.
type provider struct {
	static credentials.Value

	mu      sync.Mutex
	current credentials.Value
	refresh time.Time
}

func newProvider(c Config) *provider {
	return &provider{static: credentials.Value{
		AccessKeyID: c.AccessKeyID, SecretAccessKey: c.SecretAccessKey, SessionToken: c.SessionToken, SignerType: credentials.SignatureV4,
	}}
}

func (p *provider) Retrieve() (credentials.Value, error) { return p.RetrieveWithCredContext(nil) }

func (p *provider) RetrieveWithCredContext(cc *credentials.CredContext) (credentials.Value, error) {
	keys, err := p.find(cc)
	if err != nil {
		return keys, fmt.Errorf("%w: %w", ErrCredentials, err)
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.current, p.refresh = keys, time.Now().Add(rereadAfter)
	if !keys.Expiration.IsZero() {
		left := time.Until(keys.Expiration)
		p.refresh = time.Now().Add(max(left-refreshBefore, left/2))
	}
	return keys, nil
}

func (p *provider) IsExpired() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return !time.Now().Before(p.refresh)
}

// redact removes the secrets from a text that a server has sent.
func (p *provider) redact(text string) string {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, secret := range []string{p.current.SecretAccessKey, p.current.SessionToken} {
		if secret != "" {
			text = strings.ReplaceAll(text, secret, "(secret)")
		}
	}
	return text
}

func (p *provider) find(cc *credentials.CredContext) (credentials.Value, error) {
	if p.static.AccessKeyID != "" {
		return p.static, nil
	}
	keys, err := new(credentials.EnvAWS).RetrieveWithCredContext(cc)
	if err != nil || keys.AccessKeyID != "" && keys.SecretAccessKey != "" {
		return keys, err
	}
	if keys.AccessKeyID != "" || keys.SecretAccessKey != "" {
		return keys, errors.New("only one of AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY is set")
	}
	keys, err = new(credentials.FileAWSCredentials).RetrieveWithCredContext(cc)
	if err == nil && keys.AccessKeyID != "" {
		return keys, nil
	}
	if err != nil && hasProfile() { // the parser's error can quote a line with a secret
		return keys, fmt.Errorf("the profile %q is missing, incomplete or expired, or the AWS credentials file cannot be read", cmp.Or(os.Getenv("AWS_PROFILE"), "default"))
	}
	return role(cc)
}

// hasProfile reports whether the user has chosen a profile or has a credentials file.
func hasProfile() bool {
	home, _ := os.UserHomeDir() // without one there is no file
	_, err := os.Stat(filepath.Join(home, ".aws", "credentials"))
	return err == nil && home != "" || isSet("AWS_PROFILE") || isSet("AWS_SHARED_CREDENTIALS_FILE")
}

func isSet(variable string) bool { return os.Getenv(variable) != "" }

// role asks for the credentials of a web identity, a container or a virtual machine.
func role(cc *credentials.CredContext) (credentials.Value, error) {
	const hint = "none in AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY or in ~/.aws/credentials"
	// The zero Transport uses no proxy, which must not see the answers of a link-local address.
	source := &credentials.IAM{Client: &http.Client{Timeout: roleTimeout, Transport: &http.Transport{DisableKeepAlives: true}}}
	switch {
	case isSet("AWS_WEB_IDENTITY_TOKEN_FILE"):
		source.Client.Transport, source.Endpoint = nil, os.Getenv("AWS_ENDPOINT_URL_STS")
	case slices.ContainsFunc([]string{"AWS_CONTAINER_CREDENTIALS_RELATIVE_URI", "AWS_CONTAINER_CREDENTIALS_FULL_URI"}, isSet):
	case strings.EqualFold(os.Getenv("AWS_EC2_METADATA_DISABLED"), "true"): // minio ignores this variable
		return credentials.Value{}, fmt.Errorf("%s, and AWS_EC2_METADATA_DISABLED rules the machine's role out", hint)
	default:
		source.Endpoint = strings.TrimSuffix(os.Getenv("AWS_EC2_METADATA_SERVICE_ENDPOINT"), "/")
	}
	keys, err := source.RetrieveWithCredContext(cc)
	if err != nil {
		return keys, fmt.Errorf("%s, and none from a role: %w", hint, err)
	}
	if keys.AccessKeyID == "" || keys.SecretAccessKey == "" {
		return keys, fmt.Errorf("%s, and the role's answer has no keys", hint)
	}
	return keys, nil
}
