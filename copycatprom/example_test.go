package copycatprom_test

import (
	"log"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/copycatprom"
)

func ExampleNewCollector() {
	cc, err := copycat.NewCopyCat(copycat.DefaultConfig())
	if err != nil {
		log.Fatal(err)
	}
	defer cc.Shutdown()
	prometheus.MustRegister(copycatprom.NewCollector(cc))
}
