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
	cc, err := copycat.NewCopyCat(config)
	if err != nil {
		log.Fatal(err)
	}
	defer cc.Shutdown()
}
