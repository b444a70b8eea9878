//go:build system

package testenv

import (
	"net"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
)

func TestClearSettingsKeepsTheSwitchesOfTests(t *testing.T) {
	kept := map[string]bool{"COPYCAT_DIR": false, "COPYCAT_LOG": false, "COPYCAT_LONG": true, "COPYCAT_TEST_S3": true, "OTHER_DIR": true}
	for name := range kept {
		t.Setenv(name, "1")
	}
	if err := ClearSettings(); err != nil {
		t.Fatal(err)
	}
	for name, want := range kept {
		if _, set := os.LookupEnv(name); set != want {
			t.Errorf("%s is set: %v, want %v", name, set, want)
		}
	}
}

func TestSocketDirFitsASocketUnderALongTMPDIR(t *testing.T) {
	if runtime.GOOS == "windows" {
		t.Skip("Windows does not read TMPDIR")
	}
	t.Setenv("TMPDIR", filepath.Join(t.TempDir(), strings.Repeat("x", 100)))
	listener, err := net.Listen("unix", filepath.Join(SocketDir(t), "status.sock"))
	if err != nil {
		t.Fatal(err)
	}
	if err := listener.Close(); err != nil {
		t.Error(err)
	}
}
