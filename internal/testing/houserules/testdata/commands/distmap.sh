in_clone {{doc "README.md" "./examples/distmap"}}
