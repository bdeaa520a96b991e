INSERT INTO handfast_fence (lock_name, token) VALUES (CONVERT(? USING utf8mb4), ?) ON DUPLICATE KEY UPDATE previous = token, token = ?
