package admin_test

import (
	"log"
	"net/http"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/admin"
)

func ExampleHandler() {
	cc, err := copycat.NewCopyCat(copycat.DefaultConfig())
	if err != nil {
		log.Fatal(err)
	}
	defer cc.Shutdown()

	mux := http.NewServeMux()
	mux.Handle("/admin/", admin.Handler(cc))
	log.Print(http.ListenAndServe("127.0.0.1:8080", mux))
}
