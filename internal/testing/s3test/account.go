package s3test

import (
	"context"
	"net/http"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"
)

// Region is the region of the server.
const Region = "us-east-1"

// Account is an account on the server. Its name is also its access key, and a profile for "profile=" in a URL.
type Account string

// Owner may do everything. The others may do only what [Server.SetPolicy] allows.
const (
	Owner  Account = "testowner"
	Writer Account = "testwriter"
	Pruner Account = "testpruner"
	Reader Account = "testreader"
)

// Secret returns the secret key.
func (a Account) Secret() string { return "secret-of-" + string(a) }

// Env returns the variables that select the account.
func (a Account) Env() []string {
	return []string{"AWS_ACCESS_KEY_ID=" + string(a), "AWS_SECRET_ACCESS_KEY=" + a.Secret()}
}

// Principal returns the name of the account in a bucket policy.
func (a Account) Principal() string {
	if IsSeaweedFS() {
		return "arn:aws:iam::000000000000:user/" + string(a)
	}
	return string(a)
}

func (a Account) credentials() aws.Credentials {
	return aws.Credentials{AccessKeyID: string(a), SecretAccessKey: a.Secret()}
}

// direct reaches the server. It closes an idle connection before the server would.
var direct = &http.Transport{DisableCompression: true, MaxIdleConnsPerHost: 64, IdleConnTimeout: 2 * time.Second}

func (p *process) client(a Account) *s3.Client {
	return s3.New(s3.Options{
		BaseEndpoint: new("http://" + p.address), Region: Region, UsePathStyle: true, Retryer: aws.NopRetryer{},
		HTTPClient: &http.Client{Transport: direct},
		Credentials: aws.CredentialsProviderFunc(func(context.Context) (aws.Credentials, error) {
			return a.credentials(), nil
		}),
		RequestChecksumCalculation: aws.RequestChecksumCalculationWhenRequired,
		ResponseChecksumValidation: aws.ResponseChecksumValidationWhenRequired,
	})
}
