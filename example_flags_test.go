package copycat_test

import (
	"flag"
	"log"
	"os"

	"github.com/copycat-replication/copycat"
)

func ExampleConfig_ParseFlags() {
	config := copycat.DefaultConfig()
	if err := config.ParseFlags(flag.CommandLine, os.Args[1:]); err != nil {
		log.Fatal(err)
	}
	if flag.NArg() > 0 {
		log.Fatalf("unexpected argument %q", flag.Arg(0))
	}
	cc, err := copycat.NewCopyCat(config)
	if err != nil {
		log.Fatal(err)
	}
	defer cc.Shutdown()
}
