package s3

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/netip"
	"net/url"
	"reflect"
	"slices"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	awshttp "github.com/aws/aws-sdk-go-v2/aws/transport/http"
	"github.com/aws/aws-sdk-go-v2/config"
	"github.com/aws/aws-sdk-go-v2/credentials/ec2rolecreds"
	"github.com/aws/aws-sdk-go-v2/credentials/endpointcreds"
	"github.com/aws/aws-sdk-go-v2/credentials/stscreds"
	"github.com/aws/aws-sdk-go-v2/feature/ec2/imds"
	"github.com/aws/aws-sdk-go-v2/service/sts"
	"github.com/aws/smithy-go/logging"
)

const (
	// roleTimeout bounds one request for keys.
	roleTimeout = 5 * time.Second
	// defaultRoleDuration is STS's own default. The SDK's is 15 minutes, which would cover a shorter outage of STS.
	defaultRoleDuration = time.Hour
	// defaultRegion is where to ask if no region is set.
	defaultRegion = "us-east-1"
)

// sources gets keys from AWS's SDK, which decides where they come from. Each fetch loads the SDK's configuration
// anew, because the SDK never reads a file twice. Only areFixed may be called concurrently.
type sources struct {
	config Config
	// client sends the SDK's requests. Nil means the system's network.
	client aws.HTTPClient

	used        settings // by the last successful fetch
	fromProfile bool     // that fetch did not fall back to the role of the container or machine
}

// fixedKeys returns the keys of the Config or the environment, which may be empty. They work whatever the files say.
func (s *sources) fixedKeys() aws.Credentials {
	if c := s.config; c.AccessKeyID != "" {
		return aws.Credentials{AccessKeyID: c.AccessKeyID, SecretAccessKey: c.SecretAccessKey, SessionToken: c.SessionToken}
	}
	env, _ := config.NewEnvConfig() // an error concerns another variable
	return env.Credentials
}

// areFixed reports whether the keys are of a kind that this process can never renew.
func (s *sources) areFixed() bool { return s.fixedKeys().HasKeys() }

// haveChanged reports whether a fetch would use other settings than the last successful one.
func (s *sources) haveChanged() bool { return !reflect.DeepEqual(readSettings(), s.used) }

// fetch returns new keys. hasValidKeys says that the caller can do without them for now.
func (s *sources) fetch(ctx context.Context, set settings, hasValidKeys bool) (aws.Credentials, error) {
	if err := set.checkEndpoint(); err != nil && s.config.Endpoint == "" {
		return aws.Credentials{}, explainSource(set, err)
	}
	keys := s.fixedKeys()
	if !keys.HasKeys() {
		var err error
		if keys, err = s.askSDK(ctx, set, hasValidKeys); err != nil {
			return aws.Credentials{}, explainSource(set, err)
		}
	}
	s.used = set
	// The SDK cuts the life of a machine's keys to an hour. So they count as valid until the server rejects them.
	keys.CanExpire = keys.CanExpire && keys.Source != ec2rolecreds.ProviderName
	return keys, nil
}

func (s *sources) askSDK(ctx context.Context, set settings, hasValidKeys bool) (none aws.Credentials, _ error) {
	provider, err := s.chooseProvider(ctx, set)
	if err != nil {
		return none, explainLoad(set, err)
	}
	chain := sourcesOf(provider)
	ofMachine := slices.Equal(chain, []aws.CredentialSource{aws.CredentialSourceIMDS})
	ofContainer := slices.Equal(chain, []aws.CredentialSource{aws.CredentialSourceHTTP})
	isFallback := ofMachine || ofContainer
	const noKeys = "there are no keys in AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY or in the profile"
	source := fmt.Sprintf("the profile %q", set.profileName())
	switch {
	case isFallback && s.fromProfile && hasValidKeys: // a role must not take over while a file is being replaced
		return none, errors.New(source + " has lost its keys")
	case slices.Contains(chain, aws.CredentialSourceIMDS) && set.env.EC2IMDSClientEnableState == imds.ClientDisabled:
		return none, refusal{fmt.Errorf("%s %q, and AWS_EC2_METADATA_DISABLED rules the machine's role out", noKeys, set.profileName())}
	case ofMachine:
		source = noKeys + "; the machine's role"
	case ofContainer:
		source = noKeys + "; the container's credentials agent"
	case slices.Contains(chain, aws.CredentialSourceEnvVarsSTSWebIDToken):
		source = "AWS_WEB_IDENTITY_TOKEN_FILE"
	}
	keys, err := provider.Retrieve(ctx)
	if err == nil && !keys.HasKeys() {
		err = errors.New("its answer has no keys")
	}
	if err != nil {
		return none, fmt.Errorf("%s: %w", source, judgeSourceError(err))
	}
	s.fromProfile = !isFallback
	return keys, nil
}

// sourcesOf lists the steps by which a provider gets its keys.
func sourcesOf(provider aws.CredentialsProvider) []aws.CredentialSource {
	if described, ok := provider.(aws.CredentialProviderSource); ok {
		return described.ProviderSources()
	}
	return nil
}

// chooseProvider has the SDK choose the source of the keys.
func (s *sources) chooseProvider(ctx context.Context, set settings) (aws.CredentialsProvider, error) {
	options, err := s.loadOptions(set)
	if err != nil {
		return nil, err
	}
	options.SharedConfigFiles, options.SharedCredentialsFiles = set.files()
	if err := checkByteOrderMarks(slices.Concat(set.files())); err != nil {
		return nil, err
	}
	sdk, err := config.LoadDefaultConfig(ctx, func(o *config.LoadOptions) error {
		*o = options
		return nil
	})
	return sdk.Credentials, err
}

func (s *sources) loadOptions(set settings) (o config.LoadOptions, err error) {
	client := s.client
	if client == nil {
		if client, err = s.systemClient(set); err != nil {
			return o, err
		}
	}
	o.HTTPClient = client
	o.EndpointCredentialOptions = func(agent *endpointcreds.Options) {
		agent.HTTPClient = client
		agent.Retryer = aws.NopRetryer{} // keyCache paces the retries
	}
	o.Logger = logging.Nop{}
	// keyCache needs the true expiry, to use the keys until then.
	o.CredentialsCacheOptions = func(cache *aws.CredentialsCacheOptions) { cache.ExpiryWindow = 0 }
	o.DefaultRegion = defaultRegion
	isAWS := s.config.Endpoint == "" && set.endpoint("S3") == ""
	if isAWS && s.config.Region != "" { // another server's region means nothing to STS
		o.DefaultRegion = s.config.Region
	}
	err = adaptSTS(&o, set)
	return o, err
}

// adaptSTS has roles assumed at the configured endpoint, as it was given, and for the configured time. When the SDK looks for credentials, it ignores
// the endpoint for all services, and would send a private server's token to AWS.
func adaptSTS(o *config.LoadOptions, set settings) error {
	given := set.endpoint("STS")
	endpoint, ok := parseEndpoint(given)
	if given != "" && !ok {
		return errors.New("write the endpoint of STS as https://HOST[:PORT]")
	}
	adapt := func(client *sts.Client) *sts.Client {
		return sts.New(client.Options(), func(o *sts.Options) {
			if given != "" {
				o.BaseEndpoint = new(endpoint.String())
				o.EndpointOptions.UseFIPSEndpoint = aws.FIPSEndpointStateDisabled // the SDK refuses both beside an endpoint
				o.EndpointOptions.UseDualStackEndpoint = aws.DualStackEndpointStateDisabled
			}
		})
	}
	// The SDK calls each of these twice, the first time without a client and only to validate the options.
	o.AssumeRoleCredentialOptions = func(role *stscreds.AssumeRoleOptions) {
		role.Duration = cmp.Or(set.roleDuration(role.RoleARN), defaultRoleDuration)
		if client, ok := role.Client.(*sts.Client); ok {
			role.Client = adapt(client)
		}
	}
	o.WebIdentityRoleCredentialOptions = func(role *stscreds.WebIdentityRoleOptions) {
		role.Duration = set.roleDuration(role.RoleARN)
		if client, ok := role.Client.(*sts.Client); ok {
			role.Client = adapt(client)
		} else if given != "" { // a private server may need no role, so leave the check to the server
			role.RoleARN = "unchecked"
		}
	}
	return nil
}

// systemClient trusts the configured CAs beside the system's, because a private S3 server may be used with AWS's own STS.
func (s *sources) systemClient(set settings) (aws.HTTPClient, error) {
	trusting, err := newTransport(true, s.config.CAFile, set.caBundle())
	if err != nil {
		return nil, fmt.Errorf("the CA file: %w", err)
	}
	return awshttp.NewBuildableClient().WithTimeout(roleTimeout).WithTransportOptions(func(t *http.Transport) {
		t.TLSClientConfig.RootCAs = trusting.TLSClientConfig.RootCAs
		t.DisableKeepAlives = true
		t.Proxy = func(request *http.Request) (*url.URL, error) {
			if isAgentAddress(request.URL.Hostname()) {
				return nil, nil
			}
			return http.ProxyFromEnvironment(request)
		}
	}), nil
}

// isAgentAddress reports whether a host is in the ranges of AWS's credentials agents. A proxy cannot reach this
// machine's agent, and must not see its answers.
func isAgentAddress(host string) bool {
	address, _ := netip.ParseAddr(host) // a name is in no range
	return address.IsLinkLocalUnicast() || netip.MustParsePrefix("fd00:ec2::/32").Contains(address)
}
