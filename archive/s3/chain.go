package s3

import (
	"cmp"
	"errors"
	"fmt"
	"net/netip"
	"net/url"
	"os"
	"slices"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/config"
	"github.com/aws/aws-sdk-go-v2/credentials"
	"github.com/aws/aws-sdk-go-v2/credentials/ec2rolecreds"
	"github.com/aws/aws-sdk-go-v2/credentials/endpointcreds"
	"github.com/aws/aws-sdk-go-v2/credentials/ssocreds"
	"github.com/aws/aws-sdk-go-v2/credentials/stscreds"
	"github.com/aws/aws-sdk-go-v2/feature/ec2/imds"
	"github.com/aws/aws-sdk-go-v2/service/sso"
	"github.com/aws/aws-sdk-go-v2/service/ssooidc"
	"github.com/aws/aws-sdk-go-v2/service/sts"
)

// ecsAgent is where AWS_CONTAINER_CREDENTIALS_RELATIVE_URI points.
const ecsAgent = "http://169.254.170.2"

// providerChain chooses among the SDK's providers in the SDK's order. It is needed while a variable has a value that
// only other AWS tools accept, such as AWS_RETRY_MODE=legacy. The SDK then loads no configuration, and a library must not
// change the environment.
type providerChain struct {
	set     settings
	options config.LoadOptions
}

// choose returns what config.LoadDefaultConfig would have chosen.
func (c providerChain) choose() (aws.CredentialsProvider, error) {
	env := c.set.env
	profile, err := c.set.loadProfile(c.set.files())
	_, isMissing := errors.AsType[config.SharedConfigProfileNotExistError](err)
	_, lacksSource := errors.AsType[config.SharedConfigAssumeRoleError](err)
	needsNoProfile := isMissing && !lacksSource && env.SharedConfigProfile == ""
	if err != nil && !needsNoProfile {
		return nil, err
	}
	if env.WebIdentityTokenFilePath != "" {
		return c.webIdentity(env.WebIdentityTokenFilePath, env.RoleARN, env.RoleSessionName, aws.CredentialSourceEnvVarsSTSWebIDToken)
	}
	return c.fromProfile(&profile)
}

func (c providerChain) fromProfile(p *config.SharedConfig) (provider aws.CredentialsProvider, err error) {
	switch {
	case p.Source != nil:
		provider, err = c.fromProfile(p.Source)
	case p.Credentials.HasKeys():
		provider = credentials.StaticCredentialsProvider{Value: p.Credentials}
	case p.CredentialSource == "Ec2InstanceMetadata":
		provider = c.machine()
	case p.CredentialSource == "EcsContainer":
		provider, err = c.container()
	case p.CredentialSource != "":
		err = fmt.Errorf("credential_source = %q has no keys", p.CredentialSource)
	case p.WebIdentityTokenFile != "":
		return c.webIdentity(p.WebIdentityTokenFile, p.RoleARN, p.RoleSessionName, aws.CredentialSourceProfileSTSWebIDToken)
	case cmp.Or(p.SSOSessionName, p.SSOStartURL, p.SSORegion, p.SSOAccountID, p.SSORoleName) != "":
		provider, err = c.cachedLogin(p)
	case p.LoginSession != "":
		err = fmt.Errorf("to use aws login, unset or correct a variable that AWS's SDK refuses: %.300q", c.set.invalidVariable)
	case p.CredentialProcess != "":
		provider = credentialProcess(p.CredentialProcess)
	case c.set.env.ContainerCredentialsRelativePath != "" || c.set.env.ContainerCredentialsEndpoint != "":
		provider, err = c.container()
	default:
		provider = c.machine()
	}
	if err != nil || p.RoleARN == "" {
		return provider, err
	}
	return c.assumeRole(p, provider)
}

func (c providerChain) sts(signer aws.CredentialsProvider) *sts.Client {
	options := sts.Options{
		Region:      cmp.Or(c.set.env.Region, c.set.profile.Region, c.options.DefaultRegion),
		Credentials: signer,
		HTTPClient:  c.options.HTTPClient,
		Retryer:     aws.NopRetryer{}, // keyCache paces the retries
	}
	options.EndpointOptions.UseFIPSEndpoint = cmp.Or(c.set.env.UseFIPSEndpoint, c.set.profile.UseFIPSEndpoint)
	options.EndpointOptions.UseDualStackEndpoint = cmp.Or(c.set.env.UseDualStackEndpoint, c.set.profile.UseDualStackEndpoint)
	return sts.New(options)
}

func (c providerChain) assumeRole(p *config.SharedConfig, signer aws.CredentialsProvider) (aws.CredentialsProvider, error) {
	if p.MFASerial != "" {
		return nil, errors.New("the role needs an MFA code")
	}
	return stscreds.NewAssumeRoleProvider(c.sts(signer), p.RoleARN, c.options.AssumeRoleCredentialOptions, func(role *stscreds.AssumeRoleOptions) {
		role.RoleSessionName = p.RoleSessionName
		if p.ExternalID != "" {
			role.ExternalID = &p.ExternalID
		}
		role.CredentialSources = append([]aws.CredentialSource{aws.CredentialSourceProfile}, sourcesOf(signer)...)
	}), nil
}

func (c providerChain) webIdentity(tokenFile, arn, session string, source aws.CredentialSource) (aws.CredentialsProvider, error) {
	if arn == "" && c.set.endpoint("STS") == "" {
		return nil, errors.New("the web identity has no role")
	}
	token := stscreds.IdentityTokenFile(tokenFile)
	return stscreds.NewWebIdentityRoleProvider(c.sts(nil), arn, token, c.options.WebIdentityRoleCredentialOptions, func(role *stscreds.WebIdentityRoleOptions) {
		role.RoleSessionName = session
		role.CredentialSources = []aws.CredentialSource{source}
	}), nil
}

// cachedLogin uses the token that aws sso login has stored.
func (c providerChain) cachedLogin(p *config.SharedConfig) (aws.CredentialsProvider, error) {
	region, startURL := p.SSORegion, p.SSOStartURL
	if p.SSOSession != nil {
		region, startURL = p.SSOSession.SSORegion, p.SSOSession.SSOStartURL
	}
	if slices.Contains([]string{region, startURL, p.SSOAccountID, p.SSORoleName}, "") {
		return nil, errors.New("SSO needs sso_region, sso_start_url, sso_account_id and sso_role_name")
	}
	cache, err := ssocreds.StandardCachedTokenFilepath(cmp.Or(p.SSOSessionName, startURL))
	if err != nil {
		return nil, err
	}
	portal := sso.New(sso.Options{Region: region, HTTPClient: c.options.HTTPClient})
	return ssocreds.New(portal, p.SSOAccountID, p.SSORoleName, startURL, func(login *ssocreds.Options) {
		login.CachedTokenFilepath = cache
		if p.SSOSession != nil {
			renewer := ssooidc.New(ssooidc.Options{Region: region, HTTPClient: c.options.HTTPClient})
			login.SSOTokenProvider = ssocreds.NewSSOTokenProvider(renewer, cache)
		}
	}), nil
}

func (c providerChain) container() (aws.CredentialsProvider, error) {
	env := c.set.env
	address := env.ContainerCredentialsEndpoint
	if env.ContainerCredentialsRelativePath != "" {
		address = ecsAgent + env.ContainerCredentialsRelativePath
	}
	if !isSafeAgentURL(address) {
		return nil, errors.New("AWS_CONTAINER_CREDENTIALS_FULL_URI must use HTTPS, or name a loopback address or the container's agent")
	}
	return endpointcreds.New(address, c.options.EndpointCredentialOptions, func(agent *endpointcreds.Options) {
		agent.AuthorizationToken = env.ContainerAuthorizationToken
		if file := os.Getenv("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE"); file != "" {
			agent.AuthorizationTokenProvider = endpointcreds.TokenProviderFunc(func() (string, error) {
				token, err := os.ReadFile(file)
				return string(token), err
			})
		}
		agent.CredentialSources = []aws.CredentialSource{aws.CredentialSourceHTTP}
	}), nil
}

// isSafeAgentURL reports whether the container's token would stay on this machine, or be encrypted.
func isSafeAgentURL(address string) bool {
	parsed, err := url.Parse(address)
	if err != nil {
		return false
	}
	host := parsed.Hostname()
	ip, _ := netip.ParseAddr(host) // a name is no loopback address
	isEncrypted := parsed.Scheme == "https"
	isLoopback := host == "localhost" || ip.IsLoopback()
	return isEncrypted || isLoopback || isAgentAddress(host)
}

func (c providerChain) machine() aws.CredentialsProvider {
	env, profile := c.set.env, c.set.profile
	options := imds.Options{
		HTTPClient:   c.options.HTTPClient,
		Endpoint:     cmp.Or(env.EC2IMDSEndpoint, profile.EC2IMDSEndpoint),
		EndpointMode: cmp.Or(env.EC2IMDSEndpointMode, profile.EC2IMDSEndpointMode),
	}
	if aws.ToBool(cmp.Or(env.EC2IMDSv1Disabled, profile.EC2IMDSv1Disabled)) {
		options.EnableFallback = aws.FalseTernary
	}
	return ec2rolecreds.New(func(role *ec2rolecreds.Options) {
		role.Client = imds.New(options)
		role.CredentialSources = []aws.CredentialSource{aws.CredentialSourceIMDS}
	})
}
