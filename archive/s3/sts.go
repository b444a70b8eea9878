package s3

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/xml"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/minio/minio-go/v7/pkg/credentials"
	"github.com/minio/minio-go/v7/pkg/signer"
)

const maxSTSAnswer = 1 << 20

// stsRefusals are the codes by which STS says that the caller will not get the role.
var stsRefusals = []string{"AccessDenied", "IDPRejectedClaim", "InvalidClientTokenId", "RegionDisabledException", "SignatureDoesNotMatch", "ValidationError"}

// role is a request for the keys of a role. Empty fields are not sent.
type role struct{ arn, session, externalID, seconds string }

func (r role) form(action string) url.Values {
	form := url.Values{}
	for name, value := range map[string]string{
		"Action": action, "Version": "2011-06-15", "RoleArn": r.arn, "ExternalId": r.externalID, "DurationSeconds": r.seconds,
		"RoleSessionName": cmp.Or(r.session, "copycat-"+strconv.FormatInt(time.Now().Unix(), 10)),
	} {
		if value != "" {
			form.Set(name, value)
		}
	}
	return form
}

// issuedKeys is the answer of STS in XML, and of a credential_process in JSON.
type issuedKeys struct {
	AccessKeyID     string `xml:"AccessKeyId" json:"AccessKeyId"`
	SecretAccessKey string
	SessionToken    string
	Expiration      time.Time
}

func (k issuedKeys) value() (credentials.Value, error) {
	keys := credentials.Value{AccessKeyID: k.AccessKeyID, SecretAccessKey: k.SecretAccessKey, SessionToken: k.SessionToken, Expiration: k.Expiration}
	return keys, checkAnswer(keys)
}

func (s *sources) assumeWithKeys(ctx context.Context, files profileFiles, r role, caller credentials.Value) (credentials.Value, error) {
	return s.askSTS(ctx, files, r.form("AssumeRole"), caller)
}

func (s *sources) assumeWithToken(ctx context.Context, files profileFiles, r role, tokenFile string) (credentials.Value, error) {
	token, err := os.ReadFile(tokenFile)
	if err != nil {
		return credentials.Value{}, err
	}
	form := r.form("AssumeRoleWithWebIdentity")
	form.Set("WebIdentityToken", strings.TrimSpace(string(token)))
	return s.askSTS(ctx, files, form, credentials.Value{})
}

// stsEndpoint returns where to ask, and the region to sign for.
func (s *sources) stsEndpoint(files profileFiles) (_ *url.URL, region string, _ error) {
	region = cmp.Or(regionFromEnvironment(), files.chosen()["region"])
	if s.config.Endpoint == "" && files.endpoint("s3") == "" { // another server's region means nothing to AWS
		region = cmp.Or(region, s.config.Region)
	}
	host := "sts.amazonaws.com"
	switch {
	case strings.HasPrefix(region, "cn-"):
		host = "sts." + region + ".amazonaws.com.cn"
	case region != "":
		host = "sts." + region + ".amazonaws.com"
	}
	endpoint, ok := parseEndpoint(cmp.Or(files.endpoint("sts"), host))
	if !ok {
		return nil, "", refuse("write the endpoint of STS as https://HOST[:PORT], and the region as in eu-west-1")
	}
	endpoint.Path = cmp.Or(endpoint.Path, "/")
	return endpoint, cmp.Or(region, "us-east-1"), nil
}

// askSTS signs the request if the caller has keys.
func (s *sources) askSTS(ctx context.Context, files profileFiles, form url.Values, caller credentials.Value) (none credentials.Value, _ error) {
	endpoint, region, err := s.stsEndpoint(files)
	if err != nil {
		return none, err
	}
	client, err := s.serviceClient(files)
	if err != nil {
		return none, err
	}
	body := form.Encode()
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, endpoint.String(), strings.NewReader(body))
	if err != nil {
		return none, err
	}
	request.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	if caller.AccessKeyID != "" {
		sum := sha256.Sum256([]byte(body))
		request.Header.Set("X-Amz-Content-Sha256", hex.EncodeToString(sum[:]))
		request = signer.SignV4WithServiceType(*request, caller.AccessKeyID, caller.SecretAccessKey, caller.SessionToken, region, signer.ServiceTypeSTS)
	}
	response, err := client.Do(request)
	if err != nil {
		return none, err
	}
	defer func() { _ = response.Body.Close() }() // it was only read
	return readSTSAnswer(response, caller.SecretAccessKey, caller.SessionToken, form.Get("WebIdentityToken"))
}

func readSTSAnswer(response *http.Response, secrets ...string) (credentials.Value, error) {
	var answer struct {
		WithKeys  issuedKeys `xml:"AssumeRoleResult>Credentials"`
		WithToken issuedKeys `xml:"AssumeRoleWithWebIdentityResult>Credentials"`
		Error     struct{ Code, Message string }
	}
	if err := xml.NewDecoder(io.LimitReader(response.Body, maxSTSAnswer)).Decode(&answer); err != nil {
		return credentials.Value{}, fmt.Errorf("STS answers with status %d, and no valid XML", response.StatusCode)
	}
	if response.StatusCode == http.StatusOK {
		keys, err := cmp.Or(answer.WithKeys, answer.WithToken).value()
		return keys, within("STS", err)
	}
	code, message := answer.Error.Code, answer.Error.Message
	err := fmt.Errorf("STS answers with status %d: %.300q", response.StatusCode, redact(code+": "+message, secrets...))
	// STS has no code of its own for a wrong clock.
	skewed := strings.Contains(message, "Signature expired") || strings.Contains(message, "Signature not yet current")
	if slices.Contains(stsRefusals, code) && !skewed {
		err = refusal{err}
	}
	return credentials.Value{}, err
}

// serviceClient returns a client for STS or the SSO portal. It trusts the configured CAs beside the system's,
// because a private S3 server may be used with AWS's own STS.
func (s *sources) serviceClient(files profileFiles) (*http.Client, error) {
	t, err := newTransport(true, s.config.CAFile, files.caBundle())
	if err != nil {
		return nil, refuse("the CA file: %w", err)
	}
	t.DisableKeepAlives = true
	return &http.Client{Timeout: roleTimeout, Transport: s.network(t)}, nil
}
