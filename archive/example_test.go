package archive_test

import (
	"context"
	"log"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/archive"
)

// Every node runs this, and one of them writes the archive.
func ExampleRun() {
	cc, err := copycat.NewCopyCat(copycat.DefaultConfig())
	if err != nil {
		log.Fatal(err)
	}
	defer cc.Shutdown()
	ctx, stop := context.WithTimeout(context.Background(), time.Hour)
	defer stop()
	err = archive.Run(ctx, cc, archive.Dir("/mnt/archive"), archive.Options{Keep: 7 * 24 * time.Hour})
	log.Print("archiving has stopped: ", err)
}
