package s3

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"strings"
	"time"
	"unicode"

	"github.com/aws/aws-sdk-go-v2/aws"
	awshttp "github.com/aws/aws-sdk-go-v2/aws/transport/http"
	"github.com/aws/aws-sdk-go-v2/config"
	"github.com/aws/aws-sdk-go-v2/credentials/processcreds"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/smithy-go/logging"

	"zodbrepl/internal/fault"
	"zodbrepl/internal/text/plain"
)

// defaultRegion is accepted by most stores without regions. AWS answers it with the region of the bucket.
const defaultRegion = "us-east-1"

// client is the SDK's client for one reading of the configuration.
type client struct {
	*s3.Client
	transport   *http.Transport
	credentials aws.CredentialsProvider
	region      string
	guessed     bool // no region is configured

	endpoint           string // "": AWS
	ignoresEnvironment bool   // see keySource
}

// connect returns the client, and loads the configuration if there is none.
func (b *Bucket) connect(ctx context.Context) (*client, error) {
	b.connecting.Lock()
	defer b.connecting.Unlock()
	if b.keys.refresh(b.at) && b.client != nil {
		b.client.transport.CloseIdleConnections()
		b.client = nil
	}
	if b.client == nil {
		c, err := b.load(ctx)
		if err != nil {
			// The cause is only text: a missing file of the configuration is no missing file of the repository.
			return nil, fault.New(nil, "cannot load the AWS configuration for %s", b).Because(asText(err)).
				Keeping(unchanged).
				Remedy("check the stored access key, the profile, ~/.aws/config and the AWS_* environment variables")
		}
		b.client = c
	}
	return b.client, nil
}

// forget makes the next request load the configuration and the credentials again. region may be empty.
func (b *Bucket) forget(c *client, region string) {
	b.connecting.Lock()
	defer b.connecting.Unlock()
	b.region = cmp.Or(region, b.region)
	b.keys.read = time.Time{}
	if b.client == c {
		b.client = nil
		c.transport.CloseIdleConnections()
	}
}

func (b *Bucket) load(ctx context.Context) (*client, error) {
	options, err := b.keys.loadOptions()
	if err != nil {
		return nil, err
	}
	options = append(options, config.WithSharedConfigProfile(b.at.profile), config.WithRegion(b.at.region),
		config.WithLogger(logging.Nop{}))
	cfg, err := config.LoadDefaultConfig(ctx, options...)
	region := cmp.Or(b.at.region, b.keys.choose(cfg.Region, b.keys.stored.Region))
	guessed := region == ""
	region = cmp.Or(region, b.region, defaultRegion)
	if err == nil && region != cfg.Region { // the providers of roles need a region, too
		options = append(options, config.WithRegion(region))
		cfg, err = config.LoadDefaultConfig(ctx, options...)
	}
	if err != nil {
		return nil, err
	}
	cfg.Region, cfg.Credentials = strings.TrimSpace(cfg.Region), trimmed{cfg.Credentials}
	base, ok := cfg.HTTPClient.(*awshttp.BuildableClient) // it has the certificates of AWS_CA_BUNDLE
	if !ok {
		base = awshttp.NewBuildableClient()
	}
	c := &client{transport: tuned(base.GetTransport()), credentials: cfg.Credentials, region: cfg.Region,
		guessed: guessed, ignoresEnvironment: b.keys.ignoresEnvironment()}
	c.Client = s3.NewFromConfig(cfg, func(o *s3.Options) {
		endpoint := cmp.Or(b.at.endpoint, b.keys.choose(aws.ToString(o.BaseEndpoint), b.keys.stored.Endpoint))
		o.BaseEndpoint = nil
		if endpoint != "" {
			c.endpoint, err = parseEndpoint(strings.TrimSpace(endpoint))
			o.BaseEndpoint, o.UsePathStyle = &c.endpoint, true
		}
		o.HTTPClient = wire{bucket: b, transport: c.transport}
		o.APIOptions = append(o.APIOptions, withoutExtras)
		o.Retryer, o.RetryMaxAttempts = aws.NopRetryer{}, 0
		// Many stores reject the checksums that the SDK sends by default.
		o.RequestChecksumCalculation = aws.RequestChecksumCalculationWhenRequired
		o.ResponseChecksumValidation = aws.ResponseChecksumValidationWhenRequired
	})
	return c, err
}

// credentialsOf returns the current credentials, which the SDK caches and refreshes.
func (b *Bucket) credentialsOf(ctx context.Context, c *client) (aws.Credentials, error) {
	ctx, cancel := context.WithTimeout(ctx, b.options.Timeout)
	defer cancel()
	keys, err := c.credentials.Retrieve(ctx)
	if err != nil {
		return keys, &failure{code: noCredentials, text: asText(err).Error()}
	}
	if !isPrintable(keys.AccessKeyID + keys.SessionToken) { // no header can carry it
		return keys, fault.New(nil, "the access key or the session token for %s contains a line break or another "+
			"invisible character", b).Keeping(unchanged).
			Remedy("correct AWS_ACCESS_KEY_ID and AWS_SESSION_TOKEN, or the credentials of the profile")
	}
	return keys, nil
}

// trimmed removes the line end that a secret has if it was made from a file.
type trimmed struct{ aws.CredentialsProvider }

func (t trimmed) Retrieve(ctx context.Context) (aws.Credentials, error) {
	keys, err := t.CredentialsProvider.Retrieve(ctx)
	for _, key := range []*string{&keys.AccessKeyID, &keys.SecretAccessKey, &keys.SessionToken} {
		*key = strings.Trim(*key, "\r\n")
	}
	return keys, err
}

func isPrintable(s string) bool {
	return !strings.ContainsFunc(s, func(r rune) bool { return !unicode.IsPrint(r) })
}

// asText returns an error that matches no other one, and is safe to print.
func asText(err error) error {
	if errors.As(err, new(*processcreds.ProviderError)) { // it may quote the output of the process
		return errors.New("the credential_process of the profile failed, or printed no valid credentials")
	}
	return errors.New(plain.Line(plain.WithoutPassword(err.Error())))
}
