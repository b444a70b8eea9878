package s3

import (
	"net/http"
	"testing"
)

// runWithEitherChain runs a test with a setting that the SDK accepts, and with one that leaves the choice to providerChain.
func runWithEitherChain(t *testing.T, name string, test func(t *testing.T, retryMode string)) {
	for _, mode := range []string{"standard", "legacy"} {
		t.Run(name+" "+mode, func(t *testing.T) { test(t, "AWS_RETRY_MODE="+mode) })
	}
}

func TestRoleSettingsReachSTS(t *testing.T) {
	runWithEitherChain(t, "role", func(t *testing.T, retryMode string) {
		aws := newCloud(t, retryMode, baseKeys,
			"~/.aws/config=[default]\nrole_arn = r\nsource_profile = base\nexternal_id = e\nrole_session_name = n\nduration_seconds = 7200")
		var got string
		aws.intercept(func(r *http.Request) (*answer, error) {
			if r.Method == http.MethodPost {
				got = r.FormValue("ExternalId") + " " + r.FormValue("RoleSessionName") + " " + r.FormValue("DurationSeconds")
			}
			return nil, nil
		})
		aws.expectRequests(toSTS + " base, " + toBucket + "r")
		if got != "e n 7200" {
			t.Errorf("STS got %q", got)
		}
	})
}

func TestContainersTokenGoesOnlyToItsAgent(t *testing.T) {
	runWithEitherChain(t, "token", func(t *testing.T, retryMode string) {
		aws := newCloud(t, retryMode, withAgent, "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE=~/token", "~/token=t")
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
	})
}
