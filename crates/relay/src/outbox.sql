-- The outbox: items for the queues of Willow, which your programs add in their own transactions. `willow relay` brings them over.
CREATE TABLE willow_outbox (
    id bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY,
    queue text NOT NULL CHECK (queue <> ''),
    key_values jsonb NOT NULL CHECK (jsonb_typeof(key_values) = 'object'),
    data jsonb CHECK (octet_length(data::text) <= 1048576),
    -- Other fields of a new item, as in Willow's REST API: {"priority": 5, "delay_ms": 60000}
    options jsonb CHECK (jsonb_typeof(options) = 'object' AND options - 'key_values' - 'data' - 'source' = options),
    created_at timestamptz NOT NULL DEFAULT now(),
    -- Only for the relay: positive while the row is sent, negative while it is held back
    position bigint,
    -- Why the row was set aside. Later rows of its channel wait until you delete it, or set this to NULL to try it again.
    refused text
);

-- The order in which the relay takes the rows
CREATE INDEX willow_outbox_next ON willow_outbox (position, id) WHERE refused IS NULL;

-- How far the relay has got. This table always has one row.
CREATE TABLE willow_relay (
    is_only_row boolean PRIMARY KEY DEFAULT true CHECK (is_only_row),
    source text NOT NULL DEFAULT 'postgresql/' || gen_random_uuid(),
    position bigint NOT NULL DEFAULT 0
);
INSERT INTO willow_relay DEFAULT VALUES;

-- Wakes the relay at once. Without this, it looks for new rows every second.
-- Drop the trigger if you use two-phase commit: PostgreSQL cannot prepare a transaction that notifies.
CREATE FUNCTION willow_outbox_notify() RETURNS trigger LANGUAGE plpgsql AS $$
BEGIN
    PERFORM pg_notify('willow_outbox', '');
    RETURN NULL;
END
$$;
CREATE TRIGGER willow_outbox_notify AFTER INSERT OR UPDATE OF refused ON willow_outbox
    FOR EACH STATEMENT EXECUTE FUNCTION willow_outbox_notify();
