package copycatprom_test

import (
	"fmt"
	"log"
	"os"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/copycatprom"
)

func ExampleNewCollector() {
	dir, err := os.MkdirTemp("", "copycatprom-example")
	if err != nil {
		log.Fatal(err)
	}
	defer func() { _ = os.RemoveAll(dir) }()
	cc, err := copycat.NewCopyCat(&copycat.Config{CopyCatDataDir: dir})
	if err != nil {
		log.Fatal(err)
	}
	defer cc.Shutdown()

	prometheus.MustRegister(copycatprom.NewCollector(cc))

	families, err := prometheus.DefaultGatherer.Gather()
	if err != nil {
		log.Fatal(err)
	}
	for _, family := range families {
		if family.GetName() == "copycat_nodes_alive" {
			fmt.Println(family.GetMetric()[0].GetGauge().GetValue())
		}
	}
	// Output: 1
}
