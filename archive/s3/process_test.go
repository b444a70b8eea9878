package s3

import (
	"os/exec"
	"testing"
)

func TestCredentialProcessNeverShowsItsOutput(t *testing.T) {
	if _, err := exec.LookPath("sh"); err != nil {
		t.Skip("this system has no sh")
	}
	const process = "credential_process = cat ~/keys"
	for profile, requests := range map[string]string{
		"[default]\n" + process: toBucket + "process",
		"[default]\nrole_arn = r\nsource_profile = base\n[profile base]\n" + process: toSTS + " process, " + toBucket + "r",
	} {
		aws := newCloud(t, "~/.aws/config="+profile, `~/keys={"Version":1,"AccessKeyId":"process","SecretAccessKey":"s"}`)
		aws.expectRequests(requests)
		for _, output := range []string{secret, `{"AccessKeyId":"process","SecretAccessKey":"` + secret + `"}`} {
			aws.set("~/keys=" + output)
			expectPassing(t, aws.open(Config{}).Create(t.Context(), "x", nil), "credential_process")
		}
	}
}
