package s3

import (
	"net/http"
	"testing"

	"github.com/aws/aws-sdk-go-v2/credentials/logincreds"
	"github.com/aws/aws-sdk-go-v2/credentials/ssocreds"
)

func TestRoleSettingsReachSTS(t *testing.T) {
	for name, c := range map[string]struct{ profile, signer, form string }{
		"role":         {"source_profile = base\nexternal_id = e\nduration_seconds = 7200", " base", "e n 7200"},
		"shortest":     {"source_profile = base\nduration_seconds = 900", " base", " n 900"},
		"no duration":  {"source_profile = base", " base", " n 3600"},
		"web identity": {"web_identity_token_file = ~/token\nduration_seconds = 7200", "", " n 7200"},
	} {
		t.Run(name, func(t *testing.T) {
			aws := newCloud(t, baseKeys, "~/token=t", "~/.aws/config=[default]\nrole_arn = r\nrole_session_name = n\n"+c.profile)
			var got string
			aws.intercept(func(r *http.Request) (*answer, error) {
				if r.Method == http.MethodPost {
					got = r.FormValue("ExternalId") + " " + r.FormValue("RoleSessionName") + " " + r.FormValue("DurationSeconds")
				}
				return nil, nil
			})
			aws.expectRequests(toSTS + c.signer + ", " + toBucket + "r")
			if got != c.form {
				t.Errorf("STS got %q, want %q", got, c.form)
			}
		})
	}
}

func TestCachedLogin(t *testing.T) {
	const portal = "sso_region = eu-north-1\nsso_start_url = https://sso.test"
	for cacheKey, profile := range map[string]string{"https://sso.test": portal, "here": "sso_session = here\n[sso-session here]\n" + portal} {
		t.Run(cacheKey, func(t *testing.T) {
			aws := newCloud(t, "~/.aws/config=[default]\nsso_role_name = r\nsso_account_id = 1\n"+profile)
			cache, err := ssocreds.StandardCachedTokenFilepath(cacheKey)
			aws.must(err)
			aws.set(cache + `={"accessToken":"t","expiresAt":"2199-01-01T00:00:00Z"}`)
			aws.intercept(func(r *http.Request) (*answer, error) {
				if r.URL.Path != "/federation/credentials" {
					return nil, nil
				}
				return &answer{http.StatusOK, `{"roleCredentials":{"accessKeyId":"sso","secretAccessKey":"s","expiration":7000000000000}}`}, nil
			})
			aws.expectRequests("GET portal.sso.eu-north-1.amazonaws.com, " + toBucket + "sso")
		})
	}
}

func TestSessionOfAWSLogin(t *testing.T) {
	aws := newCloud(t, "~/.aws/config=[default]\nlogin_session = user")
	cache, err := logincreds.StandardCachedTokenFilepath("user", "")
	aws.must(err)
	aws.set(cache + `={"clientId":"c","refreshToken":"r","dpopKey":"k","accessToken":` +
		`{"accessKeyId":"login","secretAccessKey":"s","sessionToken":"t","accountId":"1","expiresAt":"2199-01-01T00:00:00Z"}}`)
	aws.expectRequests(toBucket + "login")
}

func TestContainersTokenGoesOnlyToItsAgent(t *testing.T) {
	aws := newCloud(t, withAgent, "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE=~/token", "~/token=t")
	var got string
	aws.intercept(func(r *http.Request) (*answer, error) {
		if r.URL.String() == agentURL {
			got = r.Header.Get("Authorization")
		}
		return nil, nil
	})
	aws.expectRequests("GET 127.0.0.1, " + toBucket + "agent1")
	if got != "t" {
		t.Errorf("the agent got the token %q", got)
	}
	aws.set("AWS_CONTAINER_CREDENTIALS_FULL_URI=http://192.0.2.1/agent")
	aws.expectRefusal("loopback")
}
