package s3

import (
	"errors"
	"net/http"
	"os"
	"os/exec"
	"runtime"
	"strings"
	"testing"

	"github.com/aws/aws-sdk-go-v2/feature/ec2/imds"

	"github.com/copycat-replication/copycat/internal/testing/long"
)

// These tests cover setups that release 0.6 accepted, and that AWS's SDK alone refuses or misreads.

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

func needPipePaths(t *testing.T) {
	if runtime.GOOS != "linux" && runtime.GOOS != "darwin" {
		t.Skip("this system may have no paths for pipes")
	}
}

func TestUnusedSettingsCannotFailAProfile(t *testing.T) {
	long.Medium(t)
	needPipePaths(t)
	for _, line := range []string{
		"retry_mode = legacy", "RETRY_MODE:legacy", "  retry_mode\t= legacy\r", "retry_mode =", "max_attempts = many", "defaults_mode = x",
		"disable_request_compression = True", "disable_clock_skew_correction = 1", "request_min_compression_size_bytes = 1MB",
		"account_id_endpoint_mode = x", "request_checksum_calculation = never", "response_checksum_validation = never",
		"ec2_metadata_service_endpoint_mode = ipv5", `ec2_metadata_service_endpoint_mode = "ipv6`,
	} {
		t.Run(strings.ReplaceAll(line, "=", ""), func(t *testing.T) {
			aws := newCloud(t, withAgent, "~/.aws/config=[default]\n"+line)
			aws.expectRequests("GET 127.0.0.1, " + toBucket + "agent1")
			aws.set("~/.aws/config=[default]\nrole_arn = r\nsource_profile = base\nendpoint_url = https://all.test", baseKeys+"\n"+line)
			aws.expectRequests("POST all.test base, PUT all.test r")
		})
	}
}

func TestValidMetadataModeKeepsItsEffect(t *testing.T) {
	needPipePaths(t)
	for value, want := range map[string]imds.EndpointModeState{
		"IPv6":            imds.EndpointModeStateIPv6,
		`"ipv6" # a note`: imds.EndpointModeStateIPv6,
		"ipv6\r":          imds.EndpointModeStateIPv6,
		"ipv4":            imds.EndpointModeStateIPv4,
		"ipv5":            imds.EndpointModeStateIPv4,
		"":                imds.EndpointModeStateUnset,
	} {
		newCloud(t, "~/.aws/config=[default]\nec2_metadata_service_endpoint_mode = "+value+"\nregion = here")
		if got := readSettings().profile; got.EC2IMDSEndpointMode != want || got.Region != "here" {
			t.Errorf("%q gives the mode %v and the region %q, want the mode %v", value, got.EC2IMDSEndpointMode, got.Region, want)
		}
	}
}

func TestFilesAsPeopleSaveThem(t *testing.T) {
	long.Medium(t)
	needPipePaths(t)
	for name, save := range map[string]func(string) string{
		"BOM":             func(s string) string { return "\ufeff" + s },
		"CRLF":            func(s string) string { return strings.ReplaceAll(s, "\n", "\r\n") },
		"BOM and CRLF":    func(s string) string { return "\ufeff" + strings.ReplaceAll(s, "\n", "\r\n") },
		"beyond one pipe": func(s string) string { return "\ufeff[other]\n" + strings.Repeat("# comment\n", 30000) + s },
	} {
		t.Run(name, func(t *testing.T) {
			aws := newCloud(t, withAgent, "~/.aws/credentials="+save(fileKeys), "~/.aws/config="+save("[default]\nendpoint_url = https://all.test\n"))
			aws.expectRequests("PUT all.test file")
		})
	}
}

func TestAdaptedFileChangesOnlyWithItsText(t *testing.T) {
	needPipePaths(t)
	aws := newCloud(t, "~/.aws/credentials=\ufeff"+fileKeys)
	s := &sources{used: readSettings()}
	for range 4 { // the next pipe gets another path
		taken, err := os.Open(os.DevNull)
		aws.must(err)
		t.Cleanup(func() { _ = taken.Close() })
	}
	if s.haveChanged() {
		t.Error("the same file counts as changed")
	}
	aws.set("~/.aws/credentials=\ufeff" + strings.Replace(fileKeys, "file", "new", 1))
	if !s.haveChanged() {
		t.Error("new keys do not count as a change")
	}
}

func TestMissingSSOSessionMattersOnlyIfUsed(t *testing.T) {
	needPipePaths(t)
	aws := newCloud(t, withAgent, "~/.aws/config=[default]\nsso_session = gone # since May")
	aws.expectRefusal("SSO", "sso_start_url")
	aws.set("~/.aws/credentials=" + fileKeys)
	aws.expectRequests(toBucket + "file")

	aws.set("~/.aws/credentials=", "~/.aws/config=[sso-session here]\nsso_region = eu-west-1\nsso_start_url = https://sso.test\n"+
		"[default]\nsso_session = here\nsso_role_name = r\nsso_account_id = 1")
	expectPassing(t, aws.open(Config{}).Create(t.Context(), "x", nil), "cached SSO token")
}

func TestEndpointInTheCredentialsFile(t *testing.T) {
	aws := newCloud(t, "~/.aws/credentials="+fileKeys+"endpoint_url = https://all.test", "~/.aws/config=[default]\noutput = json")
	aws.expectRequests("PUT all.test file")
}

func TestProcessNeedsNoVersion(t *testing.T) {
	cat, err := exec.LookPath("cat")
	if err != nil {
		t.Skip("this system has no cat")
	}
	for name, c := range map[string]struct{ version, path string }{
		"none":     {"", os.Getenv("PATH")},
		"string":   {`"Version":"1",`, os.Getenv("PATH")},
		"no shell": {"", "~/no-shell"},
	} {
		t.Run(name, func(t *testing.T) {
			process := "credential_process = " + cat + " ~/keys"
			aws := newCloud(t, "PATH="+c.path, "~/keys={"+c.version+`"AccessKeyId":"process","SecretAccessKey":"s"}`, "~/.aws/config=[default]\n"+process)
			aws.expectRequests(toBucket + "process")
			aws.set("~/.aws/config=[default]\nrole_arn = r\nsource_profile = hop\n[profile hop]\nrole_arn = hop\nsource_profile = base\n[profile base]\n" + process)
			aws.expectRequests(toSTS + " process, " + toSTS + " hop, " + toBucket + "r")
			aws.set(`~/keys={"SecretAccessKey":"` + secret + `"}`)
			expectPassing(t, aws.open(Config{}).Create(t.Context(), "x", nil), "credential_process")
		})
	}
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

func TestInvalidVariableIsIgnored(t *testing.T) {
	for _, setting := range []string{
		"AWS_RETRY_MODE=legacy", "AWS_MAX_ATTEMPTS=x", "AWS_DEFAULTS_MODE=x", "AWS_USE_DUALSTACK_ENDPOINT=1", "AWS_REQUEST_CHECKSUM_CALCULATION=x",
		"AWS_DISABLE_REQUEST_COMPRESSION=1",
	} {
		t.Run(strings.ReplaceAll(setting, "=", " "), func(t *testing.T) {
			aws := newCloud(t, setting)
			aws.expectRefusal("AWS_EC2_METADATA_DISABLED")
			aws.set("~/.aws/config=[default]\nlogin_session = s")
			variable, _, _ := strings.Cut(setting, "=")
			aws.expectRefusal(variable, "unset or correct")
			aws.set("~/.aws/credentials=" + fileKeys)
			aws.expectRequests(toBucket + "file")
		})
	}
}

func TestInvalidVariableHidesNoOther(t *testing.T) {
	aws := newCloud(t, "AWS_ACCESS_KEY_ID=env", "AWS_SECRET_ACCESS_KEY=s", "AWS_DISABLE_REQUEST_COMPRESSION=1",
		"AWS_USE_DUALSTACK_ENDPOINT=true")
	aws.expectRequests("PUT bucket.s3.dualstack.eu-west-1.amazonaws.com env")
	aws.set("AWS_USE_DUALSTACK_ENDPOINT=", "AWS_USE_FIPS_ENDPOINT=true")
	aws.expectRequests("PUT bucket.s3-fips.eu-west-1.amazonaws.com env")
}

func TestSystemWithoutPipePaths(t *testing.T) {
	newCloud(t, "~/config=[default]\nretry_mode = standard", "~/credentials=\ufeff"+fileKeys)
	home := os.Getenv("HOME")
	files := adaptedFiles{descriptorDir: home + "/none"}
	defer files.close()
	if paths, err := files.paths([]string{home + "/config"}); err != nil || paths[0] != home+"/config" {
		t.Errorf("got %q, want the file itself: %v", paths, err)
	}
	if _, err := files.paths([]string{home + "/credentials"}); err == nil || !strings.Contains(err.Error(), "byte order mark") {
		t.Errorf("got %v", err)
	}
}
