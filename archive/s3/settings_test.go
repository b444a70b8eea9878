package s3

import (
	"errors"
	"net/http"
	"strings"
	"testing"
)

const fileKeys = "[default]\naws_access_key_id = file\naws_secret_access_key = " + secret + "\n"

func (c *cloud) expectRequests(want string) {
	c.t.Helper()
	err := c.open(Config{}).Create(c.t.Context(), "x", nil)
	if got := c.seen(); err != nil || got != want {
		c.t.Errorf("the requests are %q, want %q: %v", got, want, err)
	}
}

func (c *cloud) expectRefusal(texts ...string) {
	c.t.Helper()
	err := c.open(Config{}).Create(c.t.Context(), "x", nil)
	if got := c.seen(); !errors.Is(err, ErrCredentials) || got != "" {
		c.t.Fatalf("got %v after the requests %q, want a refusal before any request", err, got)
	}
	for _, text := range texts {
		if !strings.Contains(err.Error(), text) {
			c.t.Errorf("got %v, want %q", err, text)
		}
	}
}

func TestEndpointInTheCredentialsFile(t *testing.T) {
	aws := newCloud(t, "~/.aws/credentials="+fileKeys+"endpoint_url = https://all.test", "~/.aws/config=[default]\noutput = json")
	aws.expectRequests("PUT all.test file")
}

// A private STS may take the permissions from the token's claims. AWS's own requires a role.
func TestWebIdentityWithoutARole(t *testing.T) {
	aws := newCloud(t, "AWS_WEB_IDENTITY_TOKEN_FILE=~/token", "~/token="+secret)
	aws.expectRefusal("set AWS_ROLE_ARN")
	aws.set("AWS_ENDPOINT_URL=https://all.test")
	aws.intercept(func(r *http.Request) (*answer, error) {
		if r.Method == http.MethodPost && r.FormValue("RoleArn") == "" {
			r.Form.Set("RoleArn", "claims") // names the keys of the usual answer
		}
		return nil, nil
	})
	aws.expectRequests("POST all.test, PUT all.test claims")
}

func TestInvalidVariableHidesNoOther(t *testing.T) {
	aws := newCloud(t, "AWS_ACCESS_KEY_ID=env", "AWS_SECRET_ACCESS_KEY=s", "AWS_DISABLE_REQUEST_COMPRESSION=1",
		"AWS_USE_DUALSTACK_ENDPOINT=true")
	aws.expectRequests("PUT bucket.s3.dualstack.eu-west-1.amazonaws.com env")
	aws.set("AWS_USE_DUALSTACK_ENDPOINT=", "AWS_USE_FIPS_ENDPOINT=true")
	aws.expectRequests("PUT bucket.s3-fips.eu-west-1.amazonaws.com env")
}

func TestFilesWithWindowsLineEnds(t *testing.T) {
	settings := []string{withAgent, "~/.aws/credentials=" + fileKeys, "~/.aws/config=[default]\nendpoint_url = https://all.test\n"}
	for i, setting := range settings {
		settings[i] = strings.ReplaceAll(setting, "\n", "\r\n")
	}
	newCloud(t, settings...).expectRequests("PUT all.test file")
}

// The SDK would skip the first profile. The container's role would then sign, or a private server's objects go to AWS.
func TestByteOrderMarkIsRefused(t *testing.T) {
	newCloud(t, withAgent, "~/.aws/credentials=\ufeff"+fileKeys).expectRefusal("credentials", "byte order mark")

	aws := newCloud(t, "AWS_ACCESS_KEY_ID=env", "AWS_SECRET_ACCESS_KEY=s", "~/.aws/config=\ufeff[default]\nendpoint_url = https://all.test")
	aws.expectRefusal("config", "byte order mark")
}

func TestSettingThatTheSDKRefusesIsNamed(t *testing.T) {
	for setting, name := range map[string]string{
		"AWS_RETRY_MODE=legacy":                        "AWS_RETRY_MODE",
		"AWS_MAX_ATTEMPTS=x":                           "AWS_MAX_ATTEMPTS",
		"~/.aws/config=[default]\nretry_mode = legacy": "retry_mode",
	} {
		aws := newCloud(t, withAgent, "~/.aws/credentials="+fileKeys, setting)
		aws.expectRefusal(name)
		aws.set("AWS_ACCESS_KEY_ID=env", "AWS_SECRET_ACCESS_KEY=s")
		aws.expectRequests(toBucket + "env")
	}
}
