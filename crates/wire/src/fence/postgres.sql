INSERT INTO handfast_fence (lock_name, token) VALUES ($1, $2) ON CONFLICT (lock_name) DO UPDATE SET previous = handfast_fence.token, token = excluded.token
