<?php
// Prints what Doctrine would run to reach an application without entities. The argument is a schema_filter.

require 'Doctrine/DBAL/autoload.php';

use Doctrine\DBAL;

$config = new DBAL\Configuration();
// This is how Symfony's DoctrineBundle applies the setting.
$config->setSchemaAssetsFilter(fn ($asset) => (bool) preg_match($argv[1], is_string($asset) ? $asset : $asset->getName()));
$parser = new DBAL\Tools\DsnParser(['postgres' => 'pdo_pgsql']);
$connection = DBAL\DriverManager::getConnection($parser->parse(getenv('DATABASE_URL')), $config);
$manager = $connection->createSchemaManager();
$wanted = new DBAL\Schema\Schema([], [], $manager->createSchemaConfig());
$difference = $manager->createComparator()->compareSchemas($manager->introspectSchema(), $wanted);
echo implode("\n", $connection->getDatabasePlatform()->getAlterSchemaSQL($difference)), "\n";
