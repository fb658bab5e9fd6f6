-- No shape may fail an edit or hold up the relay, so place_of and geojson_of answer for
-- every geometry. PostGIS and GEOS report what they cannot do as internal_error.

-- An edge from 179 to -179 is two degrees long, not 358, but one from -100 to 100 is 200
-- degrees long. The coordinates cannot say which way is meant, so an edge counts as crossing
-- the antimeridian if it spans more than 270 degrees. An edge from -180 to 180 goes around the
-- earth, as in a box of the whole world, unless both neighbouring edges leave that meridian.
--
-- vertex is an end of the first edge that crosses, or NULL if none does. shiftable says that
-- ST_ShiftLongitude would join every edge that crosses, and tear no other.
CREATE FUNCTION crossing_of(shape geometry, OUT vertex geometry, OUT shiftable boolean) LANGUAGE sql IMMUTABLE AS $$
    WITH points AS (
        SELECT path, geom, ST_X(geom) AS x, (ST_X(geom) < 0)::int - (ST_X(geom) > 180)::int AS turns
        FROM ST_DumpPoints(shape)
    ), edges AS (
        SELECT path, geom, x - lag(x) OVER line AS span, turns - lag(turns) OVER line AS turned,
               greatest(abs(lag(x, 2) OVER line), abs(lead(x) OVER line)) < 180 AS passes
        FROM points WINDOW line AS (PARTITION BY trim_array(path, 1) ORDER BY path)
    )
    SELECT (array_agg(geom ORDER BY path) FILTER (WHERE crosses))[1],
           coalesce(bool_and(turned = CASE WHEN crosses THEN -sign(span) ELSE 0 END), true)
    FROM edges, LATERAL (SELECT abs(span) > 270 AND (abs(span) <> 360 OR passes)) AS edge (crosses)
$$;

-- The point that stands for a shape, as '@latitude longitude', or 'none' for a shape that
-- is nowhere on earth. It is the centroid, unless it has to be inside, or the shape is one
-- whose centroid means nothing: over the antimeridian, at a pole, or invalid.
CREATE FUNCTION place_of(shape geometry, inside boolean) RETURNS text
    LANGUAGE plpgsql IMMUTABLE SET extra_float_digits = 1 AS $$
DECLARE
    crossing record;
    shifted  geometry;
    spot     geometry;
BEGIN
    -- NaN is greater than every number here, so it fails the test too.
    IF (SELECT bool_and(abs(ST_X(geom)) <= 360 AND abs(ST_Y(geom)) <= 90) FROM ST_DumpPoints(shape)) IS NOT TRUE THEN
        RETURN 'none';
    END IF;
    shape := ST_Force2D(ST_CurveToLine(shape));

    IF ST_XMax(shape) - ST_XMin(shape) > 180 THEN
        crossing := crossing_of(shape);
        -- A vertex is on the shape whichever way its edges are meant. It also stands for a
        -- shape that no shift can join, such as a ring around a pole.
        IF crossing.vertex IS NOT NULL AND (inside OR NOT crossing.shiftable) THEN
            RETURN '@' || ST_Y(crossing.vertex) || ' ' || ST_X(crossing.vertex);
        END IF;
        -- Separate parts on both sides of the antimeridian are brought together too.
        shifted := ST_ShiftLongitude(shape);
        IF crossing.shiftable AND (crossing.vertex IS NOT NULL OR ST_XMax(shifted) - ST_XMin(shifted) < 180) THEN
            shape := shifted;
        END IF;
    END IF;
    inside := inside OR ST_XMin(shape) <= -180 OR ST_XMax(shape) >= 180 OR ST_YMin(shape) = -90 OR ST_YMax(shape) = 90;

    IF NOT ST_IsValid(shape, 0) THEN -- with flags it does not send a notice that quotes coordinates
        shape := ST_MakeValid(shape, 'method=structure keepcollapsed=true');
        inside := true;
    END IF;
    spot := CASE WHEN inside THEN ST_PointOnSurface(shape) ELSE ST_Centroid(shape) END;
    RETURN coalesce('@' || ST_Y(spot) || ' ' || ST_X(spot), 'none');
EXCEPTION WHEN internal_error OR data_exception THEN
    RETURN 'none';
END $$;

-- A shape as GeoJSON, curves as lines; NULL for one that JSON cannot hold, such as NaN.
CREATE FUNCTION geojson_of(shape geometry) RETURNS json LANGUAGE plpgsql IMMUTABLE STRICT AS $$
BEGIN
    RETURN ST_AsGeoJSON(ST_CurveToLine(shape))::json;
EXCEPTION WHEN internal_error OR data_exception THEN
    RETURN NULL;
END $$;
