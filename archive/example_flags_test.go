package archive_test

import (
	"flag"
	"log"
	"os"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/archive"
	"github.com/copycat-replication/copycat/archive/s3"
)

func ExampleRegisterFlags() {
	startArchive := archive.RegisterFlags(flag.CommandLine, s3.Open)
	config := copycat.DefaultConfig()
	if err := config.ParseFlags(flag.CommandLine, os.Args[1:]); err != nil {
		log.Fatal(err)
	}
	cc, err := copycat.NewCopyCat(config)
	if err != nil {
		log.Fatal(err)
	}
	defer cc.Shutdown()
	if err := startArchive(cc); err != nil {
		log.Print(err)
	}
}
