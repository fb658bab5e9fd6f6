-- Writers that bypass the application (COPY, ogr2ogr, a desktop GIS) know nothing of the
-- outbox. These triggers write their events, in their transaction. The database has no H3,
-- so a new key is the shape's place as it is now, which locate (cell.go) turns into the cell.

-- One row for the feature's cell, and one for the cell that it left.
CREATE FUNCTION announce(feature bigint, version int, event text, cell text, previous text) RETURNS void LANGUAGE sql AS $$
    INSERT INTO feature_outbox (feature_id, feature_version, event_type, routing_key)
    SELECT feature, version, event, key FROM unnest(ARRAY[nullif(previous, cell), cell]) AS key WHERE key IS NOT NULL
$$;

CREATE FUNCTION stamp_feature() RETURNS trigger LANGUAGE plpgsql AS $$
BEGIN
    NEW.version := coalesce(OLD.version + 1, NEW.version);
    NEW.cell := place_of(NEW.geom, NEW.key_inside);
    NEW.updated_at := now();
    RETURN NEW;
END $$;

CREATE FUNCTION announce_feature() RETURNS trigger LANGUAGE plpgsql AS $$
BEGIN
    IF TG_OP = 'DELETE' THEN
        PERFORM announce(OLD.id, OLD.version + 1, 'retired', coalesce(OLD.cell, place_of(OLD.geom, OLD.key_inside)), NULL);
    ELSE
        PERFORM announce(NEW.id, NEW.version,
            CASE WHEN NEW.retired THEN 'retired' WHEN TG_OP = 'INSERT' THEN 'created' ELSE 'moved' END, NEW.cell, OLD.cell);
    END IF;
    RETURN NULL;
END $$;

-- Two triggers: a BEFORE trigger also fires for a row that ON CONFLICT then leaves out.
CREATE TRIGGER stamp BEFORE INSERT OR UPDATE ON features FOR EACH ROW
    WHEN (current_setting('spatial.announced', true) IS DISTINCT FROM 'on') EXECUTE FUNCTION stamp_feature();
CREATE TRIGGER announce AFTER INSERT OR UPDATE OR DELETE ON features FOR EACH ROW
    WHEN (current_setting('spatial.announced', true) IS DISTINCT FROM 'on') EXECUTE FUNCTION announce_feature();

-- An import often deletes features and inserts them again. Their versions go on, whoever
-- writes: consumers would take a second version 1 for an old event, and rebuild nothing.
CREATE FUNCTION keep_version() RETURNS trigger LANGUAGE plpgsql AS $$
BEGIN
    IF TG_OP = 'DELETE' THEN
        INSERT INTO deleted_features VALUES (OLD.id, OLD.version + 1) ON CONFLICT (id) DO UPDATE SET version = excluded.version;
        RETURN OLD;
    END IF;
    NEW.version := greatest(NEW.version, (SELECT version + 1 FROM deleted_features WHERE id = NEW.id));
    RETURN NEW;
END $$;

CREATE TRIGGER keep_version BEFORE INSERT OR DELETE ON features FOR EACH ROW EXECUTE FUNCTION keep_version();
