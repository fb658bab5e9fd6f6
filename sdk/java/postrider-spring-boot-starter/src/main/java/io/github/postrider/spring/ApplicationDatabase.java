package io.github.postrider.spring;

import static java.nio.charset.StandardCharsets.UTF_8;

import io.github.postrider.Dialect;
import java.net.URLEncoder;
import java.sql.Connection;
import java.sql.SQLException;
import java.util.Objects;
import javax.sql.DataSource;
import org.jspecify.annotations.Nullable;
import org.springframework.beans.BeanWrapperImpl;
import org.springframework.boot.jdbc.DataSourceBuilder;
import org.springframework.jdbc.datasource.DelegatingDataSource;
import org.springframework.jdbc.datasource.SimpleDriverDataSource;
import org.springframework.transaction.PlatformTransactionManager;

/**
 * What a relay is told about the application's database. An empty value is unknown.
 *
 * @param url the URL with the login
 * @param currentSchema that of a PostgreSQL connection, which a pool can set without the URL
 */
record ApplicationDatabase(String url, String currentSchema) {
  /** Throws an unchecked exception if the manager has no single URL, as with a routing data source. */
  static ApplicationDatabase of(PlatformTransactionManager manager) throws SQLException {
    DataSource source = TransactionManagers.dataSource(manager);
    if (source == null) {
      throw new IllegalStateException("MongoDB's client does not tell its URI");
    }
    return Jdbc.describe(source);
  }

  /** Asks the data source, because a test may have replaced the one that the properties describe. */
  private static final class Jdbc {
    static ApplicationDatabase describe(DataSource source) throws SQLException {
      String url;
      String schema;
      try (Connection connection = source.getConnection()) {
        url = connection.getMetaData().getURL();
        if (H2Tables.isH2(connection) || Dialect.of(connection) == Dialect.SQLITE) {
          return new ApplicationDatabase(url, "");
        }
        schema = Dialect.of(connection) == Dialect.POSTGRES ? connection.getSchema() : null;
      } catch (SQLException outage) {
        // The relay waits for the database. A wrong guess of the schema would set it against its own kind.
        while (source instanceof DelegatingDataSource wrapper) {
          source = Objects.requireNonNull(wrapper.getTargetDataSource());
        }
        url = setting(source, "jdbcUrl", "url");
        schema = setting(source, "schema", "defaultSchema");
        String initSql = setting(source, "connectionInitSql", "initSQL", "connectionInitSqls");
        if (url.isEmpty() || initSql.matches("(?is).*(search_path|schema).*")) {
          throw outage;
        }
      }
      var copy = DataSourceBuilder.derivedFrom(source).type(SimpleDriverDataSource.class).build();
      url = Objects.requireNonNullElse(copy.getUrl(), url);
      url = with(with(url, "user", copy.getUsername()), "password", copy.getPassword());
      return new ApplicationDatabase(url, Objects.requireNonNullElse(schema, ""));
    }

    /** Reads a setting by the names that it has in the usual pools, which need not be on the class path. */
    private static String setting(DataSource source, String... names) {
      var pool = new BeanWrapperImpl(source);
      for (String name : names) {
        if (pool.isReadableProperty(name)) {
          return Objects.toString(pool.getPropertyValue(name), "");
        }
      }
      return "";
    }

    private static String with(String url, String name, @Nullable String value) {
      if (value == null || value.isEmpty() || url.matches(".*[?&]" + name + "=.*")) {
        return url;
      }
      return url + (url.contains("?") ? "&" : "?") + name + "=" + URLEncoder.encode(value, UTF_8).replace("+", "%20");
    }
  }
}
