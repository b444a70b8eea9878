package nodeconfig

import (
	"flag"
	"strings"
	"testing"
)

// A Kubernetes Service named copycat-single sets COPYCAT_SINGLE_PORT in every pod of its namespace.
func TestServiceLinksSetNothing(t *testing.T) {
	for _, link := range []string{"tcp://127.0.0.1:80", "udp://127.0.0.1:80", "sctp://127.0.0.1:80"} {
		var c Config
		var fs flag.FlagSet
		var links []string
		apply := c.RegisterFlags(&fs)
		fs.VisitAll(func(f *flag.Flag) {
			if name := Prefix + strings.ToUpper(strings.ReplaceAll(f.Name, "-", "_")); strings.HasSuffix(name, "_PORT") {
				t.Setenv(name, link)
				links = append(links, name)
			}
		})
		if err := apply(); err != nil || c.SinglePort || c.CopyCatPort != 0 {
			t.Errorf("%s: got %v, SinglePort %t, port %d", link, err, c.SinglePort, c.CopyCatPort)
		}
		for _, name := range links {
			if _, unknown := c.UnknownVariables[name]; unknown {
				t.Errorf("%s=%s is reported as an unknown variable", name, link)
			}
		}
	}
}

func TestSinglePortComesFromItsVariable(t *testing.T) {
	var c Config
	apply := c.RegisterFlags(new(flag.FlagSet))
	t.Setenv("COPYCAT_SINGLE_PORT", "true")
	if err := apply(); err != nil || !c.SinglePort {
		t.Errorf("got %v and SinglePort %t", err, c.SinglePort)
	}
	t.Setenv("COPYCAT_SINGLE_PORT", "11983")
	if apply() == nil {
		t.Error("a number is taken for true or false")
	}
}
