package s3

import (
	"os"
	"os/exec"
	"testing"

	"github.com/copycat-replication/copycat/internal/testing/long"
)

const (
	processKeys = `{"AccessKeyId":"process","SecretAccessKey":"` + secret + `"}`
	roleOfBase  = "[default]\nrole_arn = r\nsource_profile = base\n[profile base]\n"
)

func needProgram(t *testing.T, name string) string {
	path, err := exec.LookPath(name)
	if err != nil {
		t.Skip("this system has no " + name)
	}
	return path
}

// expectProcess checks that the setting yields processKeys, for the store itself and for a role.
func (c *cloud) expectProcess(setting string) {
	c.t.Helper()
	c.set("~/.aws/config=[default]\n" + setting)
	c.expectRequests(toBucket + "process")
	c.set("~/.aws/config=" + roleOfBase + setting)
	c.expectRequests(toSTS + " process, " + toBucket + "r")
}

func TestQuotesInAProcess(t *testing.T) {
	long.Medium(t)
	needPipePaths(t)
	needProgram(t, "sh")
	for name, setting := range map[string]string{
		"double":              `credential_process = "cat" "~/my keys"`,
		"single":              `credential_process = 'cat' '~/my keys'`,
		"mixed":               `credential_process = "cat" '~/my keys'`,
		"space in program":    `credential_process = "~/my cat" -u "~/my keys"`,
		"part of program":     `credential_process = "$HOME"/my\ cat "~/my keys"`,
		"two commands":        `credential_process = "true";"cat" "~/my keys"`,
		"comment":             `credential_process = "cat" "~/my keys" # not "these"`,
		"indented":            `  credential_process = "cat" "~/my keys" ; old`,
		"colon and CRLF":      `CREDENTIAL_PROCESS:"cat" "~/my keys" ` + "\r\nregion = eu-west-1\r\n",
		"whole":               `credential_process = "cat '~/my keys'"`,
		"whole in backticks":  "credential_process = `cat '~/my keys'`",
		"whole with comment":  `credential_process = 'cat "~/my keys"' # not 'these'`,
		"whole and indented":  `  credential_process = "cat '~/my keys'" # old`,
		"whole with escapes":  `credential_process = "echo {\"AccessKeyId\":\"process\"\,\"SecretAccessKey\":\"s\"}"`,
		"around an argument":  `credential_process = "cat "~/my keys""`,
		"around an option":    `credential_process = "dd if="~/my keys""`,
		"around every quoted": `credential_process = ""~/my cat" "~/my keys""`,
	} {
		t.Run(name, func(t *testing.T) {
			aws := newCloud(t, "~/my keys="+processKeys, "~/my cat=#!/bin/sh\ncat \"$@\"")
			aws.must(os.Chmod(os.Getenv("HOME")+"/my cat", 0o700))
			aws.expectProcess(setting)
		})
	}
}

func TestProcessWithoutAShell(t *testing.T) {
	cat := needProgram(t, "cat")
	aws := newCloud(t, "PATH=~/no-shell", "~/keys="+processKeys)
	aws.expectProcess("credential_process = " + cat + "\t~/keys")
	aws.expectProcess(`credential_process = " ` + cat + ` ~/keys"`)
	aws.set("~/.aws/config=[default]\ncredential_process = ' '")
	expectPassing(t, aws.open(Config{}).Create(t.Context(), "x", nil), "credential_process")
}

func TestProcessSharesNoStreams(t *testing.T) {
	needProgram(t, "sh")
	aws := newCloud(t, "~/keys="+processKeys, "~/stdin=ours", "~/stderr=")
	home := os.Getenv("HOME")
	for name, stream := range map[string]**os.File{"stdin": &os.Stdin, "stderr": &os.Stderr} {
		file, err := os.OpenFile(home+"/"+name, os.O_RDWR, 0)
		aws.must(err)
		original := *stream
		*stream = file
		t.Cleanup(func() {
			*stream = original
			_ = file.Close()
		})
	}
	aws.expectProcess("credential_process = cat >>~/taken; cat ~/keys >&2; cat ~/keys")
	for _, name := range []string{"taken", "stderr"} {
		if text, err := os.ReadFile(home + "/" + name); err != nil || len(text) > 0 {
			t.Errorf("%s has %q: %v", name, text, err)
		}
	}
}
