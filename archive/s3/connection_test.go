package s3

import (
	"errors"
	"net/http"
	"strings"
	"testing"
)

func TestRegionAndHostFollowTheSettingsAndTheServer(t *testing.T) {
	const (
		profile = "~/.aws/config=[default]\n"
		inWest  = profile + "region = us-west-2\n"
	)
	for name, c := range map[string]struct {
		config  Config
		setting string
		hosts   string // of two writes
	}{
		"profile":           {Config{}, profile + "region = us-east-2", "s3.us-east-2 s3.us-east-2"},
		"another region":    {Config{}, inWest, "s3.us-west-2 s3.us-east-2 s3.us-east-2"},
		"parameter":         {Config{Region: "us-east-2"}, inWest, "s3.us-east-2 s3.us-east-2"},
		"regional endpoint": {Config{Endpoint: "s3.us-east-2.amazonaws.com"}, inWest, "s3.us-east-2 s3.us-east-2"},
		"global endpoint":   {Config{Endpoint: "s3.amazonaws.com", Region: "us-east-2"}, inWest, "s3 s3.us-east-2 s3.us-east-2"},
		"FIPS":              {Config{}, inWest + "use_fips_endpoint = true", "s3-fips.us-west-2 s3-fips.us-east-2 s3-fips.us-east-2"},
		"FIPS, no region":   {Config{}, "AWS_USE_FIPS_ENDPOINT=true", "s3-fips.us-east-1 s3-fips.us-east-2 s3-fips.us-east-2"},
		"FIPS, dual stack": {Config{Region: "us-east-2"}, profile + "use_fips_endpoint = true\nuse_dualstack_endpoint = true",
			"s3-fips.dualstack.us-east-2 s3-fips.dualstack.us-east-2"},
	} {
		t.Run(name, func(t *testing.T) {
			aws := newCloud(t, "AWS_REGION=", "AWS_ACCESS_KEY_ID=id", "AWS_SECRET_ACCESS_KEY=s", c.setting)
			aws.intercept(onlyInRegion("us-east-2"))
			store := aws.open(c.config)
			err := errors.Join(store.Create(t.Context(), "x", nil), store.Create(t.Context(), "y", nil))
			hosts := strings.NewReplacer("PUT bucket.", "", ".amazonaws.com id", "", ",", "").Replace(aws.seen())
			if err != nil || hosts != c.hosts {
				t.Errorf("the hosts are %q, want %q: %v", hosts, c.hosts, err)
			}
		})
	}
}

func TestGivenRegionIsNotCorrected(t *testing.T) {
	aws := newCloud(t, "AWS_ACCESS_KEY_ID=id", "AWS_SECRET_ACCESS_KEY=s")
	aws.intercept(onlyInRegion("us-east-2"))
	if err := aws.open(Config{}).Create(t.Context(), "x", nil); !errors.Is(err, ErrNoBucket) {
		t.Errorf("got %v", err)
	}
}

// The SDK drops further settings when it rejects one. A private server's requests must not go to AWS for that.
func TestRejectedSettingDoesNotChangeTheServer(t *testing.T) {
	const (
		legacyVariable = "AWS_RETRY_MODE=legacy"
		invalidProfile = "~/.aws/config=[default]\nsource_profile = base\n"
		endpoint       = "AWS_ENDPOINT_URL=https://all.test"
		withEndpoint   = invalidProfile + "endpoint_url = https://other.test"
	)
	for name, c := range map[string]struct {
		settings []string
		requests string // none for a refusal
	}{
		"variable":             {[]string{legacyVariable, endpoint}, "PUT all.test id"},
		"ignored endpoint":     {[]string{legacyVariable, endpoint, "AWS_IGNORE_CONFIGURED_ENDPOINT_URLS=true"}, toBucket + "id"},
		"profile for AWS":      {[]string{invalidProfile}, toBucket + "id"},
		"profile's endpoint":   {[]string{withEndpoint}, ""},
		"overridden endpoint":  {[]string{withEndpoint, endpoint}, "PUT all.test id"},
		"profile, but ignored": {[]string{withEndpoint, "AWS_IGNORE_CONFIGURED_ENDPOINT_URLS=true"}, toBucket + "id"},
		"another profile":      {[]string{"~/.aws/config=[profile other]\nendpoint_url = https://other.test"}, toBucket + "id"},
	} {
		t.Run(name, func(t *testing.T) {
			aws := newCloud(t, append(c.settings, "AWS_ACCESS_KEY_ID=id", "AWS_SECRET_ACCESS_KEY="+secret)...)
			err := aws.open(Config{}).Create(t.Context(), "x", nil)
			if got := aws.seen(); got != c.requests {
				t.Errorf("the requests are %q, want %q", got, c.requests)
			}
			if c.requests != "" {
				aws.must(err)
			} else if !errors.Is(err, ErrCredentials) || !strings.Contains(err.Error(), "source_profile") {
				t.Errorf("got %v, want a refusal that names the setting", err)
			}
		})
	}
}

// onlyInRegion redirects the requests whose host or signature has another region.
func onlyInRegion(region string) func(*http.Request) (*answer, error) {
	return func(r *http.Request) (*answer, error) {
		if strings.Contains(r.URL.Host, region) && strings.Contains(r.Header.Get("Authorization"), region) {
			return nil, nil
		}
		return &answer{http.StatusMovedPermanently, "<Error><Code>PermanentRedirect</Code><Region>" + region + "</Region></Error>"}, nil
	}
}

func TestServerIsAskedOnceForTheRegion(t *testing.T) {
	location := func(region string) *answer {
		return &answer{http.StatusOK, `<LocationConstraint xmlns="http://s3.amazonaws.com/doc/2006-03-01/">` + region + "</LocationConstraint>"}
	}
	for _, c := range []struct {
		reply  *answer
		region string
	}{
		{location("xx-new-1"), "xx-new-1"},
		{location("EU"), "eu-west-1"},
		{location(""), "us-east-1"},
		{errorAnswer(http.StatusForbidden, "AccessDenied"), "us-east-1"},
		{errorAnswer(http.StatusNotImplemented, "NotImplemented"), "us-east-1"},
		{&answer{http.StatusBadRequest, "<Error><Code>AuthorizationHeaderMalformed</Code><Region>eu-south-2</Region></Error>"}, "eu-south-2"},
	} {
		aws := newCloud(t, "AWS_REGION=", "AWS_ACCESS_KEY_ID=id", "AWS_SECRET_ACCESS_KEY=s")
		aws.intercept(func(r *http.Request) (*answer, error) {
			if r.URL.Query().Has("location") {
				return c.reply, nil
			}
			return onlyInRegion(c.region)(r)
		})
		store := aws.open(Config{})
		err := errors.Join(store.Create(t.Context(), "x", nil), store.Create(t.Context(), "y", nil))
		want := "GET bucket.s3.amazonaws.com id" + strings.Repeat(", PUT bucket.s3."+c.region+".amazonaws.com id", 2)
		if got := aws.seen(); err != nil || got != want {
			t.Errorf("after %v, the requests are %q, want %q: %v", c.reply, got, want, err)
		}
	}
}
