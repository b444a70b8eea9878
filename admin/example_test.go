package admin_test

import (
	"fmt"
	"log"
	"net"
	"net/http"
	"os"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/admin"
)

func ExampleHandler() {
	check := func(err error) {
		if err != nil {
			log.Fatal(err)
		}
	}
	dir, err := os.MkdirTemp("", "admin-example")
	check(err)
	defer func() { check(os.RemoveAll(dir)) }()
	cc, err := copycat.NewCopyCat(&copycat.Config{CopyCatDataDir: dir})
	check(err)
	defer cc.Shutdown()
	address := "127.0.0.1:0"

	mux := http.NewServeMux()
	mux.Handle("/admin/", admin.Handler(cc))
	listener, err := net.Listen("tcp", address) // such as "127.0.0.1:8080", because the page has no login
	check(err)
	go func() { _ = http.Serve(listener, mux) }()
	defer func() { check(listener.Close()) }()

	response, err := http.Get("http://" + listener.Addr().String() + "/admin/livez")
	check(err)
	check(response.Body.Close())
	fmt.Println(response.Status)
	// Output: 200 OK
}
