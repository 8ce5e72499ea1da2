package node

import (
	"encoding/json"
	"time"

	"zodbrepl/internal/sys/durable"
)

// Clients are the ZEO clients that read a standby, and what all have done since its watch began. The watch writes them
// beside Data.fs, for the commands that only look.
type Clients struct {
	Updated       time.Time `json:"updated_at"`
	Connected     []Client  `json:"connected"`
	Requests      int64     `json:"request_count"`
	Seconds       float64   `json:"request_seconds"` // that all answers have taken
	Invalidations int64     `json:"invalidation_count"`
	Refused       int64     `json:"refused_write_count"`
}

// Client is a connection.
type Client struct {
	Label   string `json:"label,omitempty"` // that it has given itself
	Address string `json:"address"`
}

func (c Client) String() string {
	if c.Label == "" {
		return c.Address
	}
	return c.Label + " " + c.Address
}

// ClientsEvery is the longest time after which a running watch writes its clients again.
const ClientsEvery = 30 * time.Second

const (
	clientsExt = ".zodbrepl-clients"
	maxClients = 4 << 20 // bytes of the file
)

// Write replaces the clients of the standby at data.
func (c Clients) Write(data string) error {
	b, err := json.Marshal(c)
	if err != nil {
		return err
	}
	return durable.WriteRecord(data+clientsExt, data, append(b, '\n'))
}

// ReadClients returns what a watch has written last about the clients of the standby at data; nil: that is not known.
func ReadClients(data string) *Clients {
	b, err := durable.ReadFile(data+clientsExt, maxClients)
	c := &Clients{}
	if err != nil || json.Unmarshal(b, c) != nil {
		return nil
	}
	return c
}

// Current reports whether a watch that still runs has written the clients.
func (c *Clients) Current(now time.Time) bool {
	return c != nil && now.Sub(c.Updated).Abs() < 3*ClientsEvery
}
