{{/* A directory stands in for the bucket. cmd/copycat.TestArchiveInS3 runs the example against a server, and checks its output. */}}
{{$page := "docs/operations/s3.md"}}
copycat() { command copycat "${@/#s3:\/\/my-bucket/$PWD/lib}"; }
{{doc $page "copycat serve"}}
{{doc $page "copycat wait"}}
{{doc $page "copycat create"}}
await prints 1 '^verified 1 structure' {{doc $page "copycat restore"}}
