package s3

import (
	"errors"
	"io/fs"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/testing/long"
)

const (
	withAgent = "AWS_CONTAINER_CREDENTIALS_FULL_URI=" + agentURL
	baseKeys  = "~/.aws/credentials=[base]\naws_access_key_id = base\naws_secret_access_key = " + secret
	toSTS     = "POST sts.eu-west-1.amazonaws.com"
	toBucket  = "PUT bucket.s3.eu-west-1.amazonaws.com "
)

// expectPassing checks for an error on which the archiver tries again.
func expectPassing(t *testing.T, err error, text string) {
	t.Helper()
	final := errors.Is(err, fs.ErrPermission) || errors.Is(err, copycat.ErrConfig) || errors.Is(err, fs.ErrNotExist)
	if err == nil || final || !strings.Contains(err.Error(), text) || strings.Contains(err.Error(), secret) {
		t.Errorf("got %v, want a passing error with %q and no secret", err, text)
	}
}

func TestProfileIsUsedOrRefusedByName(t *testing.T) {
	long.Medium(t)
	for name, c := range map[string]struct{ profile, requests, refusal string }{
		"role":           {"role_arn = r\nsource_profile = base", toSTS + " base, " + toBucket + "r", ""},
		"chain":          {"role_arn = r\nsource_profile = hop\n[profile hop]\nrole_arn = hop\nsource_profile = base", toSTS + " base, " + toSTS + " hop, " + toBucket + "r", ""},
		"own source":     {"role_arn = r\nsource_profile = backups\naws_access_key_id = own\naws_secret_access_key = s", toSTS + " own, " + toBucket + "r", ""},
		"from container": {"role_arn = r\ncredential_source = EcsContainer", "GET 127.0.0.1, " + toSTS + " agent1, " + toBucket + "r", ""},
		"web identity":   {"role_arn = r\nweb_identity_token_file = ~/token", toSTS + ", " + toBucket + "r", ""},
		"process":        {`credential_process = echo '{"Version":1,"AccessKeyId":"process","SecretAccessKey":"s"}'`, toBucket + "process", ""},
		"only a region":  {"region = us-west-2", "GET 127.0.0.1, " + toBucket + "agent1", ""},
		"endpoints": {"role_arn = r\nsource_profile = base\nendpoint_url = https://all.test\nservices = s\n[services s]\nsts =\n  endpoint_url = https://sts.test",
			"POST sts.test base, PUT all.test r", ""},
		"login":          {"sso_role_name = r\nsso_account_id = 1\nsso_region = eu-west-1\nsso_start_url = https://sso.test", "", "aws sso login"},
		"missing source": {"role_arn = r\nsource_profile = typo", "", "typo"},
		"circle":         {"role_arn = r\nsource_profile = backups", "", "failed to load assume role"},
		"mfa":            {"role_arn = r\nsource_profile = base\nmfa_serial = m", "", "MFA"},
		"other agent":    {"role_arn = r\ncredential_source = Ec2InstanceMetadata", "", "AWS_EC2_METADATA_DISABLED"},
		"half":           {"aws_secret_access_key = " + secret, "", "partial credentials"},
	} {
		t.Run(name, func(t *testing.T) {
			aws := newCloud(t, withAgent, baseKeys, "~/token=t", "AWS_PROFILE=backups", "~/.aws/config=[profile backups]\n"+c.profile+"\n")
			err := aws.open(Config{}).Create(t.Context(), "x", nil)
			if got := aws.seen(); got != c.requests {
				t.Errorf("the requests are %q, want %q", got, c.requests)
			}
			if c.refusal == "" {
				aws.must(err)
				return
			}
			if !errors.Is(err, ErrCredentials) {
				t.Fatalf("got %v", err)
			}
			if text := err.Error(); !strings.Contains(text, `"backups"`) || !strings.Contains(text, c.refusal) || strings.Contains(text, secret) {
				t.Errorf("got %v, want the profile's name, %q and no secret", err, c.refusal)
			}
		})
	}
}

// Settings that name no credentials must not keep the store from those that it has.
func TestLeftoversAreIgnored(t *testing.T) {
	long.Medium(t)
	const (
		config, credentials = "AWS_CONFIG_FILE", "AWS_SHARED_CREDENTIALS_FILE"
		byAgent             = "GET 127.0.0.1, " + toBucket + "agent1"
	)
	webIdentity := []string{"AWS_WEB_IDENTITY_TOKEN_FILE=~/token", "~/token=t", "AWS_ROLE_ARN=r"}
	for name, c := range map[string]struct {
		settings []string
		requests string
	}{
		"missing config":                {[]string{config + "=~/typo"}, byAgent},
		"missing credentials":           {[]string{credentials + "=~/typo"}, byAgent},
		"null device":                   {[]string{config + "=" + os.DevNull, credentials + "=" + os.DevNull}, byAgent},
		"empty files":                   {[]string{config + "=~/empty", credentials + "=~/empty", "~/empty="}, byAgent},
		"other profiles":                {[]string{baseKeys}, byAgent},
		"blank keys":                    {[]string{"~/.aws/credentials=[default]\naws_access_key_id =\naws_secret_access_key ="}, byAgent},
		"stray line":                    {[]string{"~/.aws/config=[default]\nno setting"}, byAgent},
		"role without token":            {[]string{"AWS_ROLE_ARN=r"}, byAgent},
		"half a pair":                   {[]string{"AWS_ACCESS_KEY_ID=id"}, byAgent},
		"comment after a tab":           {[]string{"~/.aws/credentials=[default]\naws_access_key_id = file\t; old\naws_secret_access_key = s"}, toBucket + "file"},
		"web identity":                  {append(webIdentity, config+"=~/typo"), toSTS + ", " + toBucket + "r"},
		"dual stack beside an endpoint": {append(webIdentity, "AWS_USE_DUALSTACK_ENDPOINT=true", "AWS_ENDPOINT_URL=https://all.test"), "POST all.test, PUT all.test r"},
	} {
		t.Run(name, func(t *testing.T) {
			aws := newCloud(t, append([]string{withAgent}, c.settings...)...)
			err := aws.open(Config{}).Create(t.Context(), "x", nil)
			if got := aws.seen(); err != nil || got != c.requests {
				t.Errorf("the requests are %q, want %q: %v", got, c.requests, err)
			}
		})
	}
}

func TestWebIdentityNeedsNoRegion(t *testing.T) {
	aws := newCloud(t, "AWS_REGION=", "AWS_WEB_IDENTITY_TOKEN_FILE=~/token", "~/token=t", "AWS_ROLE_ARN=r")
	for want, config := range map[string]Config{
		"POST sts.us-east-1.amazonaws.com, PUT other.test r": {Endpoint: "other.test", Region: "here"},
		toSTS + ", " + toBucket + "r":                        {Region: "eu-west-1"},
	} {
		err := aws.open(config).Create(t.Context(), "x", nil)
		if got := aws.seen(); err != nil || got != want {
			t.Errorf("the requests are %q, want %q: %v", got, want, err)
		}
	}
}

// The keys are valid for an hour, so only the look at the files can replace them.
func TestFilesTakeEffectWithinAMinute(t *testing.T) {
	aws := newCloud(t, withAgent, "AWS_CONFIG_FILE=~/late")
	synctest.Test(t, func(t *testing.T) {
		store := aws.open(Config{})
		expectRequests := func(want string) {
			t.Helper()
			err := store.Create(t.Context(), "x", nil)
			if got := aws.seen(); err != nil || got != want {
				t.Errorf("the requests are %q, want %q: %v", got, want, err)
			}
			time.Sleep(time.Minute)
		}
		expectRequests("GET 127.0.0.1, " + toBucket + "agent1")
		expectRequests(toBucket + "agent1")
		for _, role := range []string{"first", "second"} {
			aws.set(baseKeys, "~/late=[default]\nendpoint_url = https://late.test\nsource_profile = base\nrole_arn = "+role)
			expectRequests("POST late.test base, PUT late.test " + role)
			expectRequests("PUT late.test " + role)
		}
	})
}

func TestNoRefusalIsFinalWhileAFileIsAwaited(t *testing.T) {
	for _, setting := range []string{"AWS_PROFILE=backups", "AWS_PROFILE=", withAgent} {
		t.Run(setting, func(t *testing.T) {
			aws := newCloud(t, "AWS_SHARED_CREDENTIALS_FILE=~/late", setting)
			aws.intercept(func(r *http.Request) (*answer, error) {
				if r.Method == http.MethodPut {
					return errorAnswer(http.StatusForbidden, "AccessDenied"), nil
				}
				return nil, nil
			})
			expectPassing(t, aws.open(Config{}).Create(t.Context(), "x", nil), "AWS_SHARED_CREDENTIALS_FILE")
		})
	}
}

func TestAgentsAreAskedWithoutAProxy(t *testing.T) {
	for host, want := range map[string]bool{"169.254.0.1": true, "fd00:ec2::1": true, "10.0.0.1": false, "sts.test": false} {
		if got := isAgentAddress(host); got != want {
			t.Errorf("%s: got %v", host, got)
		}
	}
}

func TestOnlyARefusalBySTSIsFinal(t *testing.T) {
	aws := newCloud(t, "AWS_WEB_IDENTITY_TOKEN_FILE=~/token", "AWS_ROLE_ARN=r", "AWS_ENDPOINT_URL=https://all.test")
	store := aws.open(Config{})
	_, err := store.Read(t.Context(), "x")
	expectPassing(t, err, "AWS_WEB_IDENTITY_TOKEN_FILE")
	aws.set("~/token=" + secret)
	read := func(status int, code, message string) error {
		aws.intercept(func(*http.Request) (*answer, error) {
			return &answer{status, "<ErrorResponse><Error><Code>" + code + "</Code><Message>" + message + "</Message></Error></ErrorResponse>"}, nil
		})
		_, err := store.Read(t.Context(), "x")
		return err
	}
	expectPassing(t, read(400, "InvalidIdentityToken", secret), "InvalidIdentityToken")
	expectPassing(t, read(403, "SignatureDoesNotMatch", "Signature expired"), "expired")
	expectPassing(t, read(200, "", ""), "AWS_WEB_IDENTITY_TOKEN_FILE")
	if err := read(403, "AccessDenied", ""); !errors.Is(err, ErrCredentials) {
		t.Errorf("after AccessDenied: %v", err)
	}
	aws.intercept(nil)
	aws.must(store.Create(t.Context(), "x", nil))
	if got := aws.seen(); !strings.HasSuffix(got, "POST all.test, PUT all.test r") {
		t.Errorf("the requests are %q", got)
	}
}

func TestValidKeysOutlastTheAgent(t *testing.T) {
	for name, away := range map[string]func(*http.Request) (*answer, error){
		"fails": func(*http.Request) (*answer, error) { return &answer{status: http.StatusServiceUnavailable}, nil },
		"hangs": func(r *http.Request) (*answer, error) { <-r.Context().Done(); return nil, r.Context().Err() },
	} {
		t.Run(name, func(t *testing.T) {
			aws := newCloud(t, withAgent)
			synctest.Test(t, func(t *testing.T) {
				store := aws.open(Config{})
				agentAway := func(r *http.Request) (*answer, error) {
					if r.URL.String() == agentURL {
						return away(r)
					}
					return nil, nil
				}
				aws.intercept(agentAway)
				expectPassing(t, store.Create(t.Context(), "x", nil), "agent")
				aws.intercept(nil)
				expiry := time.Now().Add(time.Hour)
				if err := store.Create(t.Context(), "x", nil); err != nil {
					t.Fatal(err)
				}
				aws.intercept(agentAway)
				for time.Sleep(50 * time.Minute); time.Until(expiry) > 0; time.Sleep(3 * time.Second) {
					began := time.Now()
					if err := store.Create(t.Context(), "x", nil); err != nil || time.Since(began) > time.Second {
						t.Fatalf("%v before the expiry, after %v: %v", time.Until(expiry), time.Since(began), err)
					}
				}
				if asked := strings.Count(aws.seen(), "GET"); asked < 10 || asked > 40 {
					t.Errorf("the agent was asked %d times", asked)
				}
				expectPassing(t, store.Create(t.Context(), "x", nil), "agent")
				aws.intercept(nil)
				if err := store.Create(t.Context(), "x", nil); err != nil || !strings.HasSuffix(aws.seen(), "agent2") {
					t.Errorf("after the agent's return: %v", err)
				}
			})
		})
	}
}

func TestReplacedCredentialsFileIsNotPassedOver(t *testing.T) {
	aws := newCloud(t, withAgent, "~/.aws/credentials=[default]\naws_access_key_id = old\naws_secret_access_key = s")
	synctest.Test(t, func(t *testing.T) {
		store := aws.open(Config{})
		expectKey := func(key string) {
			t.Helper()
			err := store.Create(t.Context(), "x", nil)
			if got := aws.seen(); err != nil || got != toBucket+key {
				t.Errorf("want the key %s, got %q: %v", key, got, err)
			}
			time.Sleep(time.Minute)
		}
		expectKey("old")
		aws.must(os.Remove(filepath.Join(os.Getenv("HOME"), ".aws", "credentials")))
		expectKey("old")
		aws.set("~/.aws/credentials=[default]\naws_access_key_id = new\naws_secret_access_key = s")
		expectKey("new")
	})
}

func TestFailuresThatAreNoRefusals(t *testing.T) {
	aws := newCloud(t, withAgent)
	synctest.Test(t, func(t *testing.T) {
		store := aws.open(Config{})
		read := func(a *answer, err error) error {
			aws.intercept(func(r *http.Request) (*answer, error) {
				if r.URL.String() == agentURL {
					return nil, nil
				}
				return a, err
			})
			_, err = store.Read(t.Context(), "x")
			return err
		}
		expectPassing(t, read(errorAnswer(403, "RequestTimeTooSkewed"), nil), "clock")
		expectPassing(t, read(errorAnswer(403, "InvalidObjectState"), nil), "cold storage")
		expectPassing(t, read(nil, syscall.EPERM), "not permitted")
		expectPassing(t, read(errorAnswer(400, "ExpiredToken"), nil), "expired")
		if err := read(nil, nil); err != nil || !strings.HasSuffix(aws.seen(), "agent2") {
			t.Errorf("the expired keys were not replaced: %v", err)
		}
	})
}

// An agent writes the credentials file after the start, and later revokes each key as soon as it has written the next.
func TestCredentialsFileOfAnAgent(t *testing.T) {
	aws := newCloud(t, "AWS_SHARED_CREDENTIALS_FILE=~/vault/keys")
	store := aws.open(Config{})
	expectPassing(t, store.Create(t.Context(), "x", nil), "AWS_SHARED_CREDENTIALS_FILE")
	aws.set("~/vault/keys=")
	expectPassing(t, store.Create(t.Context(), "x", nil), "AWS_SHARED_CREDENTIALS_FILE")
	accept := func(key string, refusal *answer) {
		aws.intercept(func(r *http.Request) (*answer, error) {
			if signingKey(r) != key {
				return refusal, nil
			}
			return nil, nil
		})
	}
	for _, code := range []string{"InvalidAccessKeyId", "InvalidToken", "TokenRefreshRequired", "SignatureDoesNotMatch"} {
		aws.set("~/vault/keys=[default]\naws_secret_access_key = " + secret + "\naws_access_key_id = " + code)
		accept(code, errorAnswer(http.StatusForbidden, code))
		if _, err := store.Read(t.Context(), "x"); err != nil {
			t.Errorf("after %s: %v", code, err)
		}
	}
	accept("another", errorAnswer(http.StatusForbidden, "InvalidAccessKeyId"))
	if _, err := store.Read(t.Context(), "x"); !errors.Is(err, ErrCredentials) {
		t.Errorf("without new keys: %v", err)
	}
}
