package main

import (
	"fmt"

	clientv3 "go.etcd.io/etcd/client/v3"
)

// The keys that the users may read and write.
var statuses = dataSet{prefix: "statuses/", count: 400, valueBytes: 100}

// logInClients starts all clients at once. Each connects, authenticates as one of the users, and writes a key.
func logInClients(clients, users int) func(*trial) error {
	return func(t *trial) error {
		if err := enableAuthentication(t, users); err != nil {
			return err
		}
		t.burst(clients, func(index int) error {
			client, err := t.logIn(userName(index%users), passwordOf(index%users))
			if err != nil {
				return err
			}
			return t.put(client, statuses, index)
		})
		return nil
	}
}

// enableAuthentication creates the users first. Each server hashes their passwords with its default algorithm and cost.
func enableAuthentication(t *trial, users int) error {
	const role = "service"
	client, err := t.connect()
	if err != nil {
		return err
	}

	if _, err := client.RoleAdd(t.ctx, role); err != nil {
		return fmt.Errorf("adding a role: %w", err)
	}
	end := clientv3.GetPrefixRangeEnd(statuses.prefix)
	readWrite := clientv3.PermissionType(clientv3.PermReadWrite)
	if _, err := client.RoleGrantPermission(t.ctx, role, statuses.prefix, end, readWrite); err != nil {
		return fmt.Errorf("granting a permission: %w", err)
	}
	err = setUp(users, func(index int) error { return addUser(t, client, userName(index), passwordOf(index), role) })
	if err != nil {
		return err
	}
	if err := addUser(t, client, "root", "password-of-root", "root"); err != nil {
		return err
	}
	if _, err := client.AuthEnable(t.ctx); err != nil {
		return fmt.Errorf("enabling authentication: %w", err)
	}
	return nil
}

func addUser(t *trial, client *clientv3.Client, name, password, role string) error {
	if _, err := client.UserAdd(t.ctx, name, password); err != nil {
		return fmt.Errorf("adding a user: %w", err)
	}
	if _, err := client.UserGrantRole(t.ctx, name, role); err != nil {
		return fmt.Errorf("granting a role: %w", err)
	}
	return nil
}

func userName(index int) string {
	return fmt.Sprintf("user-%d", index)
}

func passwordOf(index int) string {
	return "password-of-" + userName(index)
}
