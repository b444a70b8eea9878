package s3

import (
	"encoding/json"
	"maps"
	"net/http"
	"os"
	"slices"
	"strings"
	"testing"
)

// permission is an action of an IAM policy on a resource.
type permission struct{ action, resource string }

// TestManualPolicyCoversTheRequests checks that the manual's policy allows every request of a store, and nothing else.
func TestManualPolicyCoversTheRequests(t *testing.T) {
	c := newCloud(t, "AWS_ACCESS_KEY_ID=id", "AWS_SECRET_ACCESS_KEY="+secret, "AWS_REGION=") // so the store asks for the region
	used := map[permission]bool{}
	c.intercept(func(r *http.Request) (*answer, error) {
		needed, reply := serveBucket(r)
		used[needed] = true
		return reply, nil
	})
	store := c.open(Config{Bucket: "my-bucket", Prefix: "app"})
	c.must(store.Create(t.Context(), "timeline/large", make([]byte, 17<<20))) // a multipart upload would need further permissions
	_, err := store.Read(t.Context(), "timeline/large")
	c.must(err)
	_, err = store.List(t.Context(), "timeline/", "timeline/a")
	c.must(err)
	c.must(store.Delete(t.Context(), "timeline/large"))

	if allowed := manualPolicy(c); !maps.Equal(allowed, used) {
		t.Errorf("the policy allows %v, but the store needs %v", slices.Collect(maps.Keys(allowed)), slices.Collect(maps.Keys(used)))
	}
}

// serveBucket answers a request to AWS for s3://my-bucket/app, and returns the permission that AWS demands for it.
func serveBucket(r *http.Request) (permission, *answer) {
	const bucket, objects = "arn:aws:s3:::my-bucket", "arn:aws:s3:::my-bucket/app/*"
	key := strings.TrimPrefix(r.URL.Path, "/my-bucket")
	readsBucket := r.Method == http.MethodGet && key == "/"
	onlyNamesOperation := len(r.URL.Query()) == 1 && r.URL.Query().Has("x-id")
	isPlainObject := strings.HasPrefix(key, "/app/") && onlyNamesOperation
	switch {
	case readsBucket && r.URL.Query().Has("location"):
		return permission{"s3:GetBucketLocation", bucket}, &answer{http.StatusOK, "<LocationConstraint>eu-west-1</LocationConstraint>"}
	case readsBucket && r.URL.Query().Has("list-type"):
		return permission{"s3:ListBucket", bucket}, &answer{http.StatusOK, "<ListBucketResult><IsTruncated>false</IsTruncated></ListBucketResult>"}
	case isPlainObject && r.Method == http.MethodGet:
		return permission{"s3:GetObject", objects}, nil
	case isPlainObject && r.Method == http.MethodPut:
		return permission{"s3:PutObject", objects}, nil
	case isPlainObject && r.Method == http.MethodDelete:
		return permission{"s3:DeleteObject", objects}, &answer{status: http.StatusNoContent}
	}
	return permission{r.Method, r.URL.String()}, nil
}

func manualPolicy(c *cloud) map[permission]bool {
	c.t.Helper()
	page, err := os.ReadFile("../../docs/operations/s3.md")
	c.must(err)
	_, block, _ := strings.Cut(string(page), "```json\n")
	block, _, _ = strings.Cut(block, "```")
	var policy struct {
		Statement []struct {
			Effect, Resource string
			Action           []string
		}
	}
	c.must(json.Unmarshal([]byte(block), &policy))
	allowed := map[permission]bool{}
	for _, statement := range policy.Statement {
		for _, action := range statement.Action {
			allowed[permission{action, statement.Resource}] = statement.Effect == "Allow"
		}
	}
	return allowed
}
